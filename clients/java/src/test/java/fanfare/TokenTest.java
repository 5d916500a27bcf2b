package fanfare;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import fanfare.client.ErrorCodes;
import fanfare.client.FanfareClient;
import fanfare.client.FanfareException;
import fanfare.client.Grant;
import fanfare.client.Right;
import java.time.Duration;
import java.util.Base64;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;

class TokenTest {
  private static final String SECRET = "s".repeat(32);

  @Test
  void aPublishSaysWhyItsTokenWasRefused() throws Exception {
    try (var node =
        new FakeNode(request ->
            FakeNode.refusal(401, "unauthenticated", "reauthenticate", "exp is too late"))) {
      var client = Fanfare.builder(node.url()).key("wrong").build();
      assertEquals(
          "exp is too late",
          assertThrows(Fanfare.Failure.class, () -> client.publish("news", "hi")).detail);
    }
  }

  @Test
  void theFunctionSeesTheThreadLocalsOfTheCaller() throws Exception {
    var user = new ThreadLocal<String>();
    user.set("anna");
    try (var node = new FakeNode(request -> FakeNode.ACK)) {
      FanfareClient.builder(node.url()).token(user::get).build().publish("news", "hi");
      assertEquals("Bearer anna", node.seen.get(0).authorization());
    }
  }

  @Test
  void callsThatAreRejectedTogetherShareOneNewToken() throws Exception {
    int count = 8;
    var runs = new AtomicInteger();
    var together = new CyclicBarrier(count);
    var isRenewed = new CountDownLatch(1);
    var threads = Executors.newFixedThreadPool(count);
    try (var node =
        new FakeNode(request -> {
          if (!request.authorization().equals("Bearer t1")) {
            isRenewed.countDown();
            return FakeNode.ACK;
          }
          // One rejection of the old token arrives when the new one is in use.
          if (together.await() == 0) {
            isRenewed.await();
          }
          return FakeNode.refusal(401, "token_expired", "reauthenticate", "expired");
        })) {
      var client =
          FanfareClient.builder(node.url()).token(() -> "t" + runs.incrementAndGet()).build();
      Callable<Object> publish = () -> client.publish("news", "hi");
      for (var result : threads.invokeAll(Collections.nCopies(count, publish))) {
        result.get();
      }
      assertEquals(2, runs.get());
    } finally {
      threads.shutdown();
    }
  }

  @Test
  void aFunctionThatHangsFailsOneCallAndLeavesNoInterrupt() throws Exception {
    var runs = new AtomicInteger();
    try (var node = new FakeNode(request -> FakeNode.ACK)) {
      var client =
          FanfareClient.builder(node.url())
              .token(() -> runs.getAndIncrement() == 0 ? FakeNode.never() : "t")
              .build();
      var hurried = client.withTimeout(Duration.ofMillis(500));
      assertEquals(
          ErrorCodes.TOKEN_FAILED,
          assertThrows(FanfareException.class, () -> hurried.publish("news", "hi")).code());
      assertFalse(Thread.currentThread().isInterrupted());
      assertEquals("7-1", client.publish("news", "hi").position());
    }
  }

  @Test
  void aGrantHasOnlyWhatItWasGiven() {
    var anna = Grant.forUser("anna");
    assertEquals(
        "{'sub':'anna','fanfare':{'publish':['a','b.>']}}",
        claims(anna.allow(Right.PUBLISH, "a").allow(Right.PUBLISH, "b.>")));
    assertEquals("{'sub':'anna','org':{'id':'acme'}}", claims(anna.tenant("acme", "/org/id")));
    assertThrows(IllegalArgumentException.class, () -> anna.tenant("acme", "sub"));
  }

  private static String claims(Grant grant) {
    byte[] json =
        Base64.getUrlDecoder().decode(grant.sign(SECRET, Duration.ofHours(1)).split("\\.")[1]);
    JsonObject claims = JsonParser.parseString(new String(json, UTF_8)).getAsJsonObject();
    assertEquals(3600, claims.remove("exp").getAsLong() - claims.remove("iat").getAsLong());
    return claims.toString().replace('"', '\'');
  }
}
