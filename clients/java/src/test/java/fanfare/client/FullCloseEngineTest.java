package fanfare.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.ByteBuffer;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.Status;
import javax.net.ssl.SSLException;
import org.junit.jupiter.api.Test;

/** The HttpClient of Java 25 closes the engine itself, so no request can show what 17 needs. */
class FullCloseEngineTest {
  private static boolean closesAfterItsPeer(SSLContext context) throws SSLException {
    SSLEngine engine = context.createSSLEngine("nodes.test", 443);
    engine.setUseClientMode(true);
    engine.closeInbound();
    var result = engine.unwrap(ByteBuffer.allocate(0), ByteBuffer.allocate(0));
    assertEquals(Status.CLOSED, result.getStatus());
    return engine.isOutboundDone();
  }

  @Test
  void theEndOfTheInputAlsoEndsTheOutput() throws Exception {
    assertFalse(closesAfterItsPeer(SSLContext.getDefault()));
    assertTrue(closesAfterItsPeer(new HostSslContext(SSLContext.getDefault(), null)));
  }
}
