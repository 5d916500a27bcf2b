package fanfare.client;

import java.lang.ref.WeakReference;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLParameters;

/** Sends the requests to one host with {@code java.net.http}. */
final class HttpClientTransport implements Transport {
  /** Bounds a long poll's connecting, which {@link Exchange} cannot see. */
  private static final Duration CONNECT = Duration.ofSeconds(10);

  /**
   * All clients of a host share its connections and threads, until the last one is collected. Hosts
   * share nothing, because the JDK would reuse a connection that it has verified for another name.
   */
  private static final Map<List<Object>, WeakReference<HttpClient>> SHARED = new HashMap<>();

  private final String host;

  /** Null without TLS. */
  private final SSLContext context;

  private final HttpClient byName;
  private volatile HttpClient byIp;

  HttpClientTransport(String host, boolean isSecure, SSLContext context) {
    this.host = host;
    this.context =
        !isSecure ? null : context == null ? jdkContext(SSLContext::getDefault) : context;
    byName = shared(false);
  }

  private HttpClient shared(boolean isByIp) {
    synchronized (SHARED) {
      SHARED.values().removeIf(client -> client.get() == null);
      List<Object> key = Arrays.asList(host, context, isByIp);
      HttpClient client = SHARED.containsKey(key) ? SHARED.get(key).get() : null;
      if (client == null) {
        client = create(isByIp);
        SHARED.put(key, new WeakReference<>(client));
      }
      return client;
    }
  }

  private HttpClient create(boolean isByIp) {
    // With HTTP/2, subscriptions could use up the streams of the one connection.
    HttpClient.Builder builder =
        HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .connectTimeout(CONNECT)
            .executor(Threads.bounded());
    if (isByIp) {
      builder.proxy(HttpClient.Builder.NO_PROXY);
    }
    if (context == null) {
      // Otherwise the JDK loads the trust store, which is slow and can fail.
      return builder
          .sslContext(jdkContext(() -> SSLContext.getInstance("TLS")))
          .sslParameters(new SSLParameters())
          .build();
    }
    HostSslContext tls = new HostSslContext(context, isByIp ? host : null);
    return (isByIp ? builder.sslParameters(tls.parameters()) : builder).sslContext(tls).build();
  }

  private static SSLContext jdkContext(Callable<SSLContext> source) {
    try {
      return source.call();
    } catch (Exception error) {
      throw new IllegalStateException("this runtime's TLS settings are not valid", error);
    }
  }

  @Override
  public void send(Exchange exchange) {
    // Before Java 16, only this timeout closes the connection of an abandoned request.
    HttpRequest.Builder request =
        HttpRequest.newBuilder(exchange.uri()).timeout(Duration.ofMillis(exchange.limitMs));
    exchange.headers.forEach(request::header);
    if (exchange.body != null) {
      request.method(exchange.method, new ClaimingBody(exchange));
    } else if (!exchange.method.equals("GET")) {
      request.method(exchange.method, HttpRequest.BodyPublishers.noBody());
    }
    if (exchange.address.isByIp && byIp == null) {
      byIp = shared(true);
    }
    HttpClient client = exchange.address.isByIp ? byIp : byName;
    CompletableFuture<?> sending =
        client.sendAsync(request.build(), head -> receive(exchange, head));
    exchange.onAbort(() -> sending.cancel(true));
    sending.whenComplete((response, error) -> {
      if (error != null) {
        // The other classes must work without java.net.http.
        boolean isLate =
            error instanceof HttpTimeoutException
                || error.getCause() instanceof HttpTimeoutException;
        exchange.fail(isLate ? new TimeoutException() : error);
      }
    });
  }

  /**
   * Passes on the response directly, because sendAsync goes through the application's common pool.
   */
  private static HttpResponse.BodySubscriber<byte[]> receive(
      Exchange exchange, HttpResponse.ResponseInfo head) {
    HttpResponse.BodySubscriber<byte[]> body = HttpResponse.BodySubscribers.ofByteArray();
    body.getBody()
        .thenAccept(bytes ->
            exchange.response.complete(
                new Response(head.statusCode(), head.headers().map(), bytes)));
    return body;
  }

  /** The JDK asks for the length once it is connected, and cannot send the head without it. */
  private static final class ClaimingBody implements HttpRequest.BodyPublisher {
    private final Exchange exchange;

    ClaimingBody(Exchange exchange) {
      this.exchange = exchange;
    }

    @Override
    public long contentLength() {
      if (!exchange.claim()) {
        throw new CancellationException("the caller has given up");
      }
      return exchange.body.length;
    }

    @Override
    public void subscribe(Flow.Subscriber<? super ByteBuffer> subscriber) {
      HttpRequest.BodyPublishers.ofByteArray(exchange.body).subscribe(subscriber);
    }
  }
}
