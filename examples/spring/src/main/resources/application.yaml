server:
  address: 127.0.0.1
  port: 8000

spring.kafka:
  bootstrap-servers: localhost:9092,localhost:9093,localhost:9094
  producer:
    value-serializer: org.springframework.kafka.support.serializer.JacksonJsonSerializer
  consumer:
    # A new group also bills the orders that were placed before it started.
    auto-offset-reset: earliest
    # Logs and skips a record that is not an order, which would otherwise block its partition.
    value-deserializer: org.springframework.kafka.support.serializer.ErrorHandlingDeserializer
  properties:
    spring.deserializer.value.delegate.class: org.springframework.kafka.support.serializer.JacksonJsonDeserializer
    # Plain JSON, so that programs in other languages can share the topic.
    spring.json.add.type.headers: false
    spring.json.value.default.type: shop.Shop$Order

logging.level.org.apache.kafka: warn
