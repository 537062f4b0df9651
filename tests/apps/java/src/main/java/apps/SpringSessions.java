package apps;

import java.time.Duration;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.event.EventListener;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.config.annotation.web.http.EnableRedisIndexedHttpSession;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionDestroyedEvent;
import org.springframework.session.events.SessionExpiredEvent;

/** Starts Spring's indexed sessions with their defaults. One session is deleted, and another expires. */
public final class SpringSessions {
    private static final String USER = "ann";
    private static final String INDEX = FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

    private SpringSessions() {}

    public static void main(String[] arguments) {
        // A library's threads would keep a failed program alive.
        try {
            Settings.fromEnvironment();
            var context = new SpringApplicationBuilder(Beans.class).profiles("direct").run();
            visit(context.getBean(RedisIndexedSessionRepository.class), context.getBean(Beans.class).ends);
            // Spring cleans its index only if it gets the events.
            var redis = context.getBean(StringRedisTemplate.class);
            require(!redis.hasKey("spring:session:index:" + INDEX + ":" + USER), "the index keeps an ended session");
            System.exit(0);
        } catch (Exception error) {
            error.printStackTrace();
            System.err.println(error);
            System.exit(1);
        }
    }

    private static <S extends Session> void visit(FindByIndexNameSessionRepository<S> sessions,
            BlockingQueue<SessionDestroyedEvent> ends) throws InterruptedException {
        S first = logIn(sessions);
        S second = logIn(sessions);
        Set<String> found = sessions.findByPrincipalName(USER).keySet();
        require(found.equals(Set.of(first.getId(), second.getId())), "the index has " + found);

        sessions.deleteById(first.getId());
        SessionDestroyedEvent end = ends.take();
        require(end instanceof SessionDeletedEvent && end.getSessionId().equals(first.getId()), "the logout gives " + end);

        second.setMaxInactiveInterval(Duration.ofSeconds(1));
        sessions.save(second);
        end = ends.take();
        require(end instanceof SessionExpiredEvent && end.getSessionId().equals(second.getId()), "the expiry gives " + end);
    }

    private static <S extends Session> S logIn(FindByIndexNameSessionRepository<S> sessions) {
        S session = sessions.createSession();
        session.setAttribute(INDEX, USER);
        sessions.save(session);
        return session;
    }

    private static void require(boolean isTrue, String fault) {
        if (!isTrue) {
            throw new IllegalStateException(fault);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @EnableAutoConfiguration
    @EnableRedisIndexedHttpSession
    static class Beans {
        final BlockingQueue<SessionDestroyedEvent> ends = new LinkedBlockingQueue<>();

        @EventListener
        void note(SessionDestroyedEvent end) {
            ends.add(end);
        }
    }
}
