spring.main.banner-mode: "off"
spring.cache.type: redis
spring.data.redis.repositories.enabled: false
spring.data.redis.timeout: 10s
---
spring.config.activate.on-profile: sentinel
spring.data.redis.sentinel.master: mymaster
spring.data.redis.sentinel.nodes: ${ADDRESSES}
---
spring.config.activate.on-profile: cluster
spring.data.redis.cluster.nodes: ${ADDRESSES}
