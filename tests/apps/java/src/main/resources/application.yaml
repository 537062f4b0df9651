spring.main.banner-mode: "off"
spring.cache.type: redis
spring.data.redis.repositories.enabled: false
---
spring.config.activate.on-profile: sentinel
spring.data.redis.sentinel.master: mymaster
spring.data.redis.sentinel.nodes: ${ADDRESSES}
