package shop;

import java.util.concurrent.CompletableFuture;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.support.SendResult;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

/** Takes orders over HTTP, and bills them in a consumer group. */
@SpringBootApplication
@RestController
public class Shop {
    public record Order(String customer, long number) {}

    public record Position(int partition, long offset) {}

    private final KafkaTemplate<String, Order> kafka;

    Shop(KafkaTemplate<String, Order> kafka) {
        this.kafka = kafka;
    }

    /** Responds after all in-sync replicas have the order. */
    @PostMapping("/orders")
    CompletableFuture<Position> place(@RequestBody Order order) {
        return kafka.send("orders", order.customer(), order)
                .thenApply(SendResult::getRecordMetadata)
                .thenApply(written -> new Position(written.partition(), written.offset()));
    }

    /** Spring commits the offset after this returns, so a crash skips no order. */
    @KafkaListener(topics = "orders", groupId = "billing")
    void bill(Order order) {
        System.out.println("billed order " + order.number() + " of " + order.customer());
    }

    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }
}
