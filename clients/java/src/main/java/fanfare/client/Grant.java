package fanfare.client;

import static fanfare.client.Checks.require;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.security.GeneralSecurityException;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collection;
import java.util.Locale;
import java.util.Objects;
import java.util.function.Consumer;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;

/**
 * The claims of a user's token. It is immutable: each method but {@link #sign} returns a copy.
 *
 * <p>A token without rights only names its user, who gets the rights of the nodes' {@code
 * auth.user}. Rights in the token replace those.
 */
public final class Grant {
  private static final int MAX_PATTERNS = 100; // Nodes refuse a token with a longer list.
  private static final String PATTERN = "(?=[!-~]{1,255}$)((\\*|[^*>.]+)\\.)*(\\*|>|[^*>.]+)";

  private final JsonObject claims;

  private Grant(JsonObject claims) {
    this.claims = claims;
  }

  public static Grant forUser(String subject) {
    require(
        subject.matches("(?!\\$)\\P{Cc}+") && subject.getBytes(UTF_8).length <= 128,
        "the subject must have 1 to 128 bytes, no control characters, and not begin with $");
    return new Grant(new JsonObject()).with(claims -> claims.addProperty("sub", subject));
  }

  /** Names the user's tenant in the claim "tenant". */
  public Grant tenant(String tenant) {
    return tenant(tenant, "tenant");
  }

  /** Names the user's tenant in the nodes' {@code auth.tenant_claim}: a name or a JSON pointer. */
  public Grant tenant(String tenant, String claim) {
    require(tenant != null && !tenant.isEmpty(), "the tenant must not be empty");
    String[] names = {claim};
    if (claim.startsWith("/")) {
      names = claim.substring(1).split("/", -1);
      Arrays.asList(names).replaceAll(name -> name.replace("~1", "/").replace("~0", "~"));
    }
    require(!names[0].matches("|sub|iat|exp|nbf|fanfare"), "a tenant needs a claim of its own");
    JsonObject copy = claims.deepCopy();
    JsonObject parent = copy;
    for (int i = 0; i < names.length - 1; i++) {
      parent = child(parent, names[i]);
    }
    parent.addProperty(names[names.length - 1], tenant);
    return new Grant(copy);
  }

  /** Adds a right. Put ids into patterns through {@link Topics#segment}. */
  public Grant allow(Right right, String... patterns) {
    return allow(right, Arrays.asList(patterns));
  }

  /** Adds a right. Even an empty list replaces {@code auth.user}. */
  public Grant allow(Right right, Collection<String> patterns) {
    String name = right.name().toLowerCase(Locale.ROOT);
    return withRights(rights -> {
      JsonArray list = rights.has(name) ? rights.getAsJsonArray(name) : new JsonArray();
      for (String pattern : patterns) {
        boolean isValid = pattern != null && pattern.matches(PATTERN);
        require(isValid, pattern + " is not a pattern: put ids through segment");
        list.add(pattern);
      }
      require(
          list.size() <= MAX_PATTERNS,
          name + " has more than " + MAX_PATTERNS + " patterns: use a wildcard");
      rights.add(name, list);
    });
  }

  /** Replaces {@code auth.user} even if no right is added. */
  public Grant ownRightsOnly() {
    return withRights(rights -> {});
  }

  /** Sets whether the user may administer the cluster. */
  public Grant admin(boolean isAdmin) {
    return withRights(rights -> rights.addProperty("admin", isAdmin));
  }

  /** Sets what other members see of this user, written by {@link Serializer#standard()}. */
  public Grant memberData(Object data) {
    return memberData(data, Serializer.standard());
  }

  /** Sets what other members see of this user, written by this serializer. */
  public Grant memberData(Object data, Serializer serializer) {
    JsonElement json =
        JsonParser.parseString(data == null ? "null" : Payload.write(serializer, data));
    return withRights(rights -> rights.add("member_data", json));
  }

  /** Returns the token, signed with the secret that the nodes have as FANFARE_AUTH__SECRET. */
  public String sign(String secret, Duration ttl) {
    byte[] key = Objects.toString(secret, "").replaceFirst("^\ufeff", "").strip().getBytes(UTF_8);
    require(key.length >= 32, "the secret must have at least 32 bytes");
    require(ttl.getSeconds() >= 1, "the ttl must be at least a second");
    long now = Instant.now().getEpochSecond();
    JsonObject all = claims.deepCopy();
    all.addProperty("iat", now);
    all.addProperty("exp", now + ttl.getSeconds());
    Base64.Encoder base64 = Base64.getUrlEncoder().withoutPadding();
    String header = base64.encodeToString("{\"alg\":\"HS256\",\"typ\":\"JWT\"}".getBytes(UTF_8));
    String body = header + "." + base64.encodeToString(all.toString().getBytes(UTF_8));
    try {
      Mac mac = Mac.getInstance("HmacSHA256");
      mac.init(new SecretKeySpec(key, "HmacSHA256"));
      return body + "." + base64.encodeToString(mac.doFinal(body.getBytes(UTF_8)));
    } catch (GeneralSecurityException error) {
      throw new IllegalStateException("this runtime has no HMAC-SHA256", error);
    }
  }

  private Grant withRights(Consumer<JsonObject> change) {
    return with(claims -> change.accept(child(claims, "fanfare")));
  }

  private Grant with(Consumer<JsonObject> change) {
    JsonObject copy = claims.deepCopy();
    change.accept(copy);
    return new Grant(copy);
  }

  private static JsonObject child(JsonObject parent, String name) {
    if (!(parent.get(name) instanceof JsonObject)) {
      parent.add(name, new JsonObject());
    }
    return parent.getAsJsonObject(name);
  }

  @Override
  public String toString() {
    return "Grant" + claims;
  }
}
