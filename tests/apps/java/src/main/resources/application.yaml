spring.main.banner-mode: "off"
spring.main.web-application-type: none
spring.cache.type: redis
spring.data.redis.repositories.enabled: false
---
spring.config.activate.on-profile: direct | sidecar
spring.data.redis.url: ${REDIS_URL}
---
spring.config.activate.on-profile: sentinel
spring.data.redis.sentinel.master: mymaster
spring.data.redis.sentinel.nodes: ${REDIS_SENTINELS}
spring.data.redis.username: ${REDIS_USER}
spring.data.redis.password: ${REDIS_PASSWORD}
spring.data.redis.ssl.enabled: true
