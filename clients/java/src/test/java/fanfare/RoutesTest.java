package fanfare;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import fanfare.client.Draft;
import fanfare.client.FanfareClient;
import fanfare.client.FanfareException;
import fanfare.client.Request;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class RoutesTest {
  @Test
  void aBatchShrinksToTheLimitOfAProxyAndOnlyItsInvalidMessagesFail() throws Exception {
    var stored = new AtomicInteger();
    try (var node =
        new FakeNode(request -> {
          if (request.body().length() > 1000) {
            return new FakeNode.Reply(413, "too large");
          }
          return new FakeNode.Reply(
              200,
              IntStream.range(0, (int) request.body().lines().count())
                  .mapToObj(index ->
                      "{'index':%s,'ack':{'position':'7-%s'}}\n"
                          .formatted(index, stored.incrementAndGet()))
                  .collect(Collectors.joining()));
        })) {
      var drafts = new ArrayList<>(Collections.nCopies(12, Draft.of("news", "hi")));
      drafts.add(3, Draft.of("news", "x".repeat(2000)));
      drafts.add(5, Draft.of("news", Double.NaN));
      drafts.add(Draft.of("news", new byte[2 << 20]));
      List<String> results =
          FanfareClient.builder(node.url()).build().publishAll(drafts).stream()
              .map(result ->
                  result
                      .failure()
                      .map(FanfareException::code)
                      .orElseGet(() -> result.ack().position()))
              .toList();
      assertEquals(
          "7-1 7-2 7-3 http_413 7-4 invalid_argument 7-5 7-6 7-7 7-8 7-9 7-10 7-11 7-12"
              + " payload_too_large",
          String.join(" ", results));
    }
  }

  @Test
  void theNodeHasFiveSecondsByDefault() throws Exception {
    try (var node = new FakeNode(request -> FakeNode.ACK)) {
      var builder = FanfareClient.builder(node.url(), node.url());
      builder.token(() -> after(20, "t")).build().publish("news", "hi");
      assertEquals("/v1/publish?topic=news&timeout=5", node.seen.get(0).target());
    }
  }

  @Test
  void anAddressThatWasSilentIsAskedAgainWhileAnotherRefuses() throws Exception {
    var calls = new AtomicInteger();
    var busy = FakeNode.refusal(503, "no_quorum", "retry_later", "alone");
    try (var isolated = new FakeNode(request -> busy);
        var slow =
            new FakeNode(
                request -> calls.getAndIncrement() == 0 ? FakeNode.never() : FakeNode.ACK)) {
      var client = FanfareClient.builder(isolated.url(), slow.url()).timeout(Duration.ofSeconds(9));
      assertEquals("7-1", client.build().publish("news", "hi").position());
    }
  }

  @Test
  void aRequestThatCannotBeRepeatedGetsAllTheTime() throws Exception {
    try (var node = new FakeNode(request -> after(3100, FakeNode.ACK))) {
      var client = FanfareClient.builder(node.url(), node.url()).timeout(Duration.ofSeconds(9));
      assertEquals(200, client.build().request("POST", "/v1/slow").status());
    }
  }

  @Test
  void aRefusedHeadFailsAtOnce() throws Exception {
    try (var node = new FakeNode(request -> new FakeNode.Reply(403, ""))) {
      var client = FanfareClient.builder(node.url()).timeout(Duration.ofSeconds(5)).build();
      var failure =
          assertThrows(FanfareException.class, () -> client.request("HEAD", "/v1/history"));
      assertEquals("http_403 1", failure.code() + " " + node.seen.size());
    }
  }

  private static <T> T after(long ms, T result) throws InterruptedException {
    Thread.sleep(ms);
    return result;
  }

  @Test
  void aRequestEncodesWhatAUrlCannotHave() throws Exception {
    try (var node = new FakeNode(request -> new FakeNode.Reply(200, "{'more':false}"))) {
      var request = Request.of("GET", "/v1/poll?pattern=a.>&_b=%2B ü%").withQuery("topic", "c&d");
      assertEquals(
          Map.of("more", false),
          FanfareClient.builder(node.url()).build().request(request).json(Map.class));
      assertEquals(
          "/v1/poll?pattern=a.%3E&_b=%2B%20%C3%BC%25&topic=c%26d", node.seen.get(0).target());
    }
  }
}
