package apps;

import io.lettuce.core.ClientOptions.DisconnectedBehavior;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.Consumer;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.cache.autoconfigure.RedisCacheManagerBuilderCustomizer;
import org.springframework.boot.data.redis.autoconfigure.LettuceClientOptionsBuilderCustomizer;
import org.springframework.cache.annotation.CacheEvict;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.cache.annotation.EnableCaching;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Profile;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.core.RedisCallback;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;

/** Takes orders with Spring Boot: a counter in Data Redis, a cart in Spring Session, and a price in Spring Cache. */
final class SpringShop implements Application {
    private final ConfigurableApplicationContext context;
    private final StringRedisTemplate redis;
    private final SessionRepository<?> sessions;
    private final Catalog catalog;
    private final String prefix;
    private final Counter orders = new Counter("the order number");

    private SpringShop(ConfigurableApplicationContext context, String prefix) {
        this.context = context;
        this.prefix = prefix;
        redis = context.getBean(StringRedisTemplate.class);
        sessions = context.getBean(RedisSessionRepository.class);
        catalog = context.getBean(Catalog.class);
        if (Probes.ARE_WANTED) {
            probe(new Probes(prefix));
        }
    }

    private void probe(Probes probes) {
        // The first connection is slow on a busy machine, and must not count against the subscriber.
        redis.hasKey(prefix);
        Consumer<String> hear = probes.subscriber(redis::convertAndSend);
        var news = new RedisMessageListenerContainer();
        news.setConnectionFactory(redis.getRequiredConnectionFactory());
        news.addMessageListener((message, pattern) -> hear.accept(new String(message.getBody())), ChannelTopic.of(probes.channel()));
        news.afterPropertiesSet();
        news.start();
        probes.pipeline(key -> (Long) redis.executePipelined((RedisCallback<?>) connection -> {
            for (int count = 0; count < Probes.PIPELINE_LENGTH; count++) {
                connection.stringCommands().incr(key.getBytes());
            }
            return null;
        }).get(Probes.PIPELINE_LENGTH - 1));
        probes.waits((key, seconds) -> redis.opsForList().leftPop(key, Duration.ofSeconds(seconds)));
    }

    /** Starts Spring with the route's profile of application.yaml. */
    static SpringShop start(Settings settings) {
        String profile = settings.route().name().toLowerCase(Locale.ROOT);
        var builder = new SpringApplicationBuilder(Beans.class).profiles(profile);
        return new SpringShop(builder.run(), settings.prefix("spring"));
    }

    @Override
    public void round() throws Exception {
        long order = orders.increment(() -> redis.opsForValue().increment(prefix + "orders"));
        visit(sessions, order);

        catalog.setPrice("tea", order);
        Report.expect("the price", catalog.price("tea"), order);
        long lookupCount = catalog.lookupCount();
        Report.expect("the cached price", catalog.price("tea"), order);
        Report.expect("the number of lookups", catalog.lookupCount(), lookupCount);

        String text = Long.toString(order);
        redis.opsForValue().multiSet(Map.of(prefix + "paid", text, prefix + "packed", text));
        Report.expect("the order's state", redis.opsForValue().multiGet(List.of(prefix + "paid", prefix + "packed")), List.of(text, text));
    }

    /** Fills a cart, logs in, which changes the session's id, and logs out. */
    private static <S extends Session> void visit(SessionRepository<S> sessions, long order) {
        S session = sessions.createSession();
        session.setAttribute("cart", order);
        sessions.save(session);
        String id = session.changeSessionId();
        sessions.save(session);
        S found = sessions.findById(id);
        Report.expect("the cart", found == null ? null : found.getAttribute("cart"), order);
        sessions.deleteById(id);
    }

    @Override
    public void close() {
        context.close();
    }

    /** Stands for a slow database with one product. */
    static class Catalog {
        private long price;
        private long lookupCount;

        @Cacheable("prices")
        public long price(String product) {
            lookupCount++;
            return price;
        }

        @CacheEvict(cacheNames = "prices", key = "#product")
        public void setPrice(String product, long newPrice) {
            price = newPrice;
        }

        public long lookupCount() {
            return lookupCount;
        }
    }

    @Configuration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    @EnableCaching
    static class Beans {
        @Profile("!sidecar")
        @Bean
        LettuceClientOptionsBuilderCustomizer repeatNothing() {
            return options -> options.disconnectedBehavior(DisconnectedBehavior.REJECT_COMMANDS);
        }

        @Bean
        Catalog catalog() {
            return new Catalog();
        }

        @Bean
        RedisSessionRepository sessions(RedisConnectionFactory connections) {
            RedisTemplate<String, Object> template = new RedisTemplate<>();
            template.setConnectionFactory(connections);
            template.setKeySerializer(RedisSerializer.string());
            template.setHashKeySerializer(RedisSerializer.string());
            template.afterPropertiesSet();
            return new RedisSessionRepository(template);
        }

        /** Spring writes to a cache in the background by default, so a read could overtake an eviction. */
        @Bean
        RedisCacheManagerBuilderCustomizer immediateWrites(RedisConnectionFactory connections) {
            return builder -> builder.cacheWriter(RedisCacheWriter.create(connections, writer -> writer.immediateWrites()));
        }
    }
}
