package fanfare.client;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLSocketFactory;

/**
 * Serves what {@code java.net.http} cannot: a socket factory, and a name with an underscore.
 * HttpURLConnection ignores interrupts and has no total timeout, so it runs on other threads.
 */
final class UrlConnectionTransport implements Transport {
  private final SSLSocketFactory factory;

  UrlConnectionTransport(SSLSocketFactory factory) {
    this.factory = factory;
  }

  @Override
  public void send(Exchange exchange) {
    Threads.BLOCKING.execute(() -> {
      try {
        exchange.response.complete(perform(exchange));
      } catch (IOException | RuntimeException error) {
        exchange.fail(error);
      }
    });
  }

  private Response perform(Exchange exchange) throws IOException {
    HttpURLConnection http = (HttpURLConnection) exchange.uri().toURL().openConnection();
    if (factory != null && http instanceof HttpsURLConnection) {
      ((HttpsURLConnection) http).setSSLSocketFactory(factory);
    }
    int limitMs = (int) Math.min(exchange.limitMs, Integer.MAX_VALUE);
    http.setConnectTimeout(limitMs);
    http.setReadTimeout(limitMs);
    http.setInstanceFollowRedirects(false);
    http.setRequestMethod(exchange.method);
    exchange.headers.forEach(http::setRequestProperty);
    if (exchange.body != null) {
      http.setDoOutput(true);
      // Otherwise the runtime would repeat the request, and so hide a lost response.
      http.setFixedLengthStreamingMode(exchange.body.length);
    }
    http.connect();
    exchange.onAbort(() -> Threads.BLOCKING.execute(http::disconnect));
    if (!exchange.claim()) {
      http.disconnect();
      throw new IOException("the caller has given up");
    }
    if (exchange.body != null) {
      try (OutputStream out = http.getOutputStream()) {
        out.write(exchange.body);
      }
    }
    int status = http.getResponseCode();
    Map<String, List<String>> headers = new HashMap<>(http.getHeaderFields());
    headers.remove(null); // The status line.
    try (InputStream in = status < 400 ? http.getInputStream() : http.getErrorStream()) {
      return new Response(status, headers, in == null ? new byte[0] : in.readAllBytes());
    }
  }
}
