package fanfare;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fanfare.client.FanfareClient;
import fanfare.client.Message;
import fanfare.client.SubscribeOptions;
import fanfare.client.Subscription;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;

class SubscriptionTest {
  private static FakeNode.Reply newsOrAck(FakeNode.Seen request) throws InterruptedException {
    if (request.target().startsWith("/v1/publish")) {
      return FakeNode.ACK;
    }
    return request.target().contains("wait=") ? FakeNode.never() : FakeNode.page("C2", "1", "2");
  }

  @Test
  void aStopLetsTheHandlerPublishAndFinishTheResponse() throws Exception {
    var isBusy = new CountDownLatch(1);
    var isAsked = new CountDownLatch(1);
    var handled = new ArrayList<String>();
    try (var node = new FakeNode(SubscriptionTest::newsOrAck)) {
      var client = FanfareClient.builder(node.url()).build();
      var subscription =
          client
              .newSubscription(
                  "news",
                  message -> {
                    isBusy.countDown();
                    isAsked.await();
                    client.publish("results", "done");
                    handled.add(message.text());
                  })
              .start();
      isBusy.await();
      var end = subscription.stop();
      assertTrue(subscription.isRunning());
      isAsked.countDown();
      assertEquals(Optional.of("C2"), end.get());
      assertEquals(List.of("1", "2"), handled);
      assertFalse(subscription.isRunning());
    }
  }

  @Test
  void aStopBeforeTheStartKeepsTheCursor() throws Exception {
    try (var node = new FakeNode(SubscriptionTest::newsOrAck)) {
      var subscription =
          FanfareClient.builder(node.url())
              .build()
              .newSubscription("news", SubscribeOptions.from("C1"), message -> {});
      subscription.close();
      subscription.run();
      assertEquals(Optional.of("C1"), subscription.completion().get());
      assertEquals(List.of(), node.seen);
    }
  }

  @Test
  void aHandlerCanCloseItsOwnSubscription() throws Exception {
    var own = new AtomicReference<Subscription>();
    try (var node = new FakeNode(SubscriptionTest::newsOrAck)) {
      own.set(
          FanfareClient.builder(node.url())
              .build()
              .newSubscription("news", message -> own.get().close()));
      assertEquals(Optional.of("C2"), own.get().start().completion().get());
    }
  }

  @Test
  void aStopEndsTheWaitForAToken() throws Exception {
    var isFetching = new CountDownLatch(1);
    try (var node = new FakeNode(SubscriptionTest::newsOrAck)) {
      var client =
          FanfareClient.builder(node.url())
              .token(() -> {
                isFetching.countDown();
                return FakeNode.never();
              })
              .build();
      var subscription = client.newSubscription("news", message -> {}).start();
      isFetching.await();
      assertEquals(Optional.empty(), subscription.stop().get());
    }
  }

  @Test
  void theFailureOfAHandlerCompletesTheSubscription() throws Exception {
    var full = new IOException("the disk is full");
    try (var node = new FakeNode(SubscriptionTest::newsOrAck)) {
      var subscription =
          FanfareClient.builder(node.url())
              .build()
              .newSubscription(
                  "news",
                  message -> {
                    throw full;
                  });
      assertSame(full, assertThrows(CompletionException.class, subscription::run).getCause());
      assertSame(
          full,
          assertThrows(CompletionException.class, subscription.completion()::join).getCause());
    }
  }

  @Test
  void aTestCanMakeAMessageForAHandler() {
    record Order(int total) {}
    var message = Message.builder("orders.7", "7-1").data(new Order(30)).cursor("C1").build();
    assertEquals(new Order(30), message.json(Order.class));
    assertEquals("C1", message.cursor());
    assertEquals(new Order(30), new Fanfare.Message(message).json(Order.class));
    assertThrows(IllegalArgumentException.class, () -> message.json(int.class));
  }
}
