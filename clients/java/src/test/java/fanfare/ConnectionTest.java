package fanfare;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import fanfare.client.FanfareClient;
import fanfare.client.FanfareException;
import fanfare.client.Outcome;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Executors;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Names, TLS and connections. The names are in src/test/resources/hosts. */
class ConnectionTest {
  private static SSLContext tls;

  @BeforeAll
  static void makeCertificate(@TempDir Path directory) throws Exception {
    Path file = directory.resolve("keys");
    var command =
        new ArrayList<>(
            List.of(
                System.getProperty("java.home") + "/bin/keytool", "-keystore", file.toString()));
    command.addAll(
        List.of(
            "-genkeypair -keyalg EC -storepass public -dname CN=test -ext san=dns:nodes.test,ip:127.0.0.1"
                .split(" ")));
    assertEquals(0, new ProcessBuilder(command).start().waitFor());
    var store = KeyStore.getInstance(file.toFile(), "public".toCharArray());
    var keys = KeyManagerFactory.getInstance("PKIX");
    keys.init(store, "public".toCharArray());
    var trust = TrustManagerFactory.getInstance("PKIX");
    trust.init(store);
    tls = SSLContext.getInstance("TLS");
    tls.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
  }

  private static ServerSocket frozenAtFirstAddress(FakeNode node) throws IOException {
    return new ServerSocket(node.port(), 50, InetAddress.getByName("127.0.0.2"));
  }

  @Test
  void aNameLeadsToItsSecondAddressIfTheFirstIsFrozen() throws Exception {
    try (var node = new FakeNode(tls, request -> FakeNode.ACK);
        var frozen = frozenAtFirstAddress(node)) {
      var client =
          FanfareClient.builder("https://nodes.test:" + frozen.getLocalPort())
              .sslContext(tls)
              .build();
      assertEquals(
          "7-1", client.withTimeout(Duration.ofSeconds(9)).publish("news", "hi").position());
    }
  }

  @Test
  void theSecondAddressNeedsTheCertificateOfTheName() throws Exception {
    try (var node = new FakeNode(tls, request -> FakeNode.ACK);
        var frozen = frozenAtFirstAddress(node)) {
      // The certificate is valid for this address, and now there is a connection to it.
      FanfareClient.builder(node.url()).sslContext(tls).build().publish("news", "hi");
      var client =
          FanfareClient.builder("https://other.test:" + frozen.getLocalPort())
              .sslContext(tls)
              .timeout(Duration.ofSeconds(3))
              .build();
      assertEquals(
          Outcome.NOT_PLACED,
          assertThrows(FanfareException.class, () -> client.publish("news", "hi")).outcome());
      assertEquals(1, node.seen.size());
    }
  }

  @Test
  void aServerThatEndsTlsButNotTcpIsNotWaitedFor() throws Exception {
    try (var server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
      var client =
          FanfareClient.builder("https://127.0.0.1:" + server.getLocalPort())
              .sslContext(tls)
              .build();
      var failure =
          CompletableFuture.supplyAsync(
              () -> assertThrows(FanfareException.class, () -> client.request("POST", "/")));
      try (var tcp = server.accept()) {
        var secure = (SSLSocket) tls.getSocketFactory().createSocket(tcp, "127.0.0.1", 0, false);
        secure.setUseClientMode(false);
        assertEquals('P', secure.getInputStream().read());
        secure.shutdownOutput();
        tcp.getInputStream().read();
      }
      assertFalse(failure.get().detail().contains("in time"), failure.get().detail());
    }
  }

  @Test
  void aSocketFactoryAndANameWithAnUnderscoreWork() throws Exception {
    try (var secure = new FakeNode(tls, request -> FakeNode.ACK);
        var plain = new FakeNode(request -> FakeNode.ACK)) {
      assertEquals(
          "7-1",
          Fanfare.builder(secure.url())
              .tls(tls.getSocketFactory())
              .build()
              .publish("news", "hi")
              .position);
      assertEquals(
          "7-1",
          Fanfare.builder("http://compose_node:" + plain.port())
              .build()
              .publish("news", "hi")
              .position);
    }
  }

  @Test
  void theReleasedClassUsesTheDefaultsOfHttpsUrlConnection() throws Exception {
    var factory = HttpsURLConnection.getDefaultSSLSocketFactory();
    var verifier = HttpsURLConnection.getDefaultHostnameVerifier();
    try (var node = new FakeNode(tls, request -> FakeNode.ACK)) {
      var client = Fanfare.builder("https://single.test:" + node.port()).build();
      HttpsURLConnection.setDefaultSSLSocketFactory(tls.getSocketFactory());
      HttpsURLConnection.setDefaultHostnameVerifier((name, session) -> name.equals("single.test"));
      assertEquals("7-1", client.publish("news", "hi").position);
    } finally {
      HttpsURLConnection.setDefaultSSLSocketFactory(factory);
      HttpsURLConnection.setDefaultHostnameVerifier(verifier);
    }
  }

  @Test
  void aMalformedAddressFailsWithoutWaiting() {
    var client = FanfareClient.builder("http://127.0.0.1:port").timeout(Duration.ofDays(1)).build();
    var failure = assertThrows(FanfareException.class, () -> client.publish("news", "hi"));
    assertTrue(failure.detail().contains("malformed"), failure.detail());
    assertEquals(Outcome.NOT_PLACED, failure.outcome());
  }

  @Test
  void eachThreadNeedsOneConnection() throws Exception {
    int count = 16;
    var together = new CyclicBarrier(count);
    var threads = Executors.newFixedThreadPool(count);
    try (var node =
        new FakeNode(request -> {
          together.await();
          return FakeNode.ACK;
        })) {
      var client = Fanfare.builder(node.url()).build();
      for (int round = 0; round < 3; round++) {
        Callable<Object> publish = () -> client.publish("news", "hi");
        for (var result : threads.invokeAll(Collections.nCopies(count, publish))) {
          result.get();
        }
      }
      assertEquals(count, node.seen.stream().map(FakeNode.Seen::clientPort).distinct().count());
    } finally {
      threads.shutdown();
    }
  }
}
