package fanfare;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JacksonAnnotationsInside;
import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIgnoreType;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonView;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializationContext;
import com.google.gson.JsonSerializer;
import com.google.gson.annotations.Expose;
import com.google.gson.annotations.JsonAdapter;
import com.google.gson.annotations.SerializedName;
import fanfare.client.FanfareClient;
import fanfare.client.Message;
import fanfare.client.Serializer;
import java.io.IOException;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.sql.Timestamp;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.Date;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.annotation.JsonSerialize;
import tools.jackson.databind.ser.std.NullSerializer;

class SerializerTest {
  private static String json(Object value) {
    return Message.builder("news", "7-1").data(value).build().text().replace('"', '\'');
  }

  static class User {
    String name = "Anna";
    String passwordHash = "secret";
  }

  interface HidesGetter {
    @JsonIgnore
    default String getPasswordHash() {
      return null;
    }
  }

  static class ByGetter extends User implements HidesGetter {}

  @JsonIgnoreProperties("password_hash")
  static class ByList extends User {}

  @JsonIncludeProperties("name")
  static class ByInclusion extends User {}

  static class ByConstructor extends User {
    ByConstructor(
        @JsonProperty(value = "passwordHash", access = JsonProperty.Access.WRITE_ONLY)
            String hash) {}
  }

  static class ByBeans extends User {
    @java.beans.Transient
    public String getPasswordHash() {
      return passwordHash;
    }
  }

  @Retention(RetentionPolicy.RUNTIME)
  @JacksonAnnotationsInside
  @JsonIgnore
  @interface Secret {}

  @JsonIgnoreType
  record Credential(String hash) {}

  record ByField(String name, @JsonIgnore String hash) {}

  record ByAccess(
      String name, @JsonProperty(access = JsonProperty.Access.WRITE_ONLY) String hash) {}

  record ByBundle(String name, @Secret String hash) {}

  record ByType(String name, Credential credential) {}

  record ByReference(String name, @JsonBackReference Object parent) {}

  record ByExpose(@Expose String name, @Expose(serialize = false) String hash, String salt) {}

  @JsonIgnoreProperties("pw")
  record ByNewName(@JsonIgnore(false) String name, @JsonProperty("pw") String hash) {}

  @Test
  void whatAnAnnotationHidesIsOmittedAtAnyDepth() {
    for (Object user :
        List.of(
            new ByGetter(),
            new ByList(),
            new ByInclusion(),
            new ByBeans(),
            new ByConstructor("secret"),
            new ByField("Anna", "secret"),
            new ByAccess("Anna", "secret"),
            new ByBundle("Anna", "secret"),
            new ByType("Anna", new Credential("secret")),
            new ByReference("Anna", new User()),
            new ByExpose("Anna", "secret", "secret"),
            new ByNewName("Anna", "secret"))) {
      assertEquals(
          "{'users':[{'name':'Anna'}]}",
          json(Map.of("users", List.of(user))),
          user.getClass().getName());
    }
  }

  static class RenamedGetter {
    private final String hash = "secret";

    @JsonIgnore
    public String getPassword() {
      return hash;
    }
  }

  @JsonIgnoreProperties("password")
  static class ListedGetter {
    private final String hash = "secret";

    public String getPassword() {
      return hash;
    }
  }

  @Test
  void whatCannotBeWrittenFaithfullyIsRefused() {
    record Masked(@JsonSerialize(using = NullSerializer.class) String card) {}
    record Viewed(@JsonView(User.class) String salary) {}
    record Filtered(@JsonIgnoreProperties("passwordHash") User user) {}
    List<Object> cycle = new ArrayList<>();
    cycle.add(cycle);
    Runnable lambda = () -> {};
    for (Object value :
        List.of(
            new Masked("4242"),
            new Viewed("1"),
            new Filtered(new User()),
            new RenamedGetter(),
            new ListedGetter(),
            new Credential("secret"),
            new User() {},
            lambda,
            cycle,
            Double.NaN,
            Path.of("file"),
            new IOException(),
            Map.of(new User(), 1),
            Map.of(new ByField("Anna", "secret"), 1))) {
      assertThrows(
          IllegalArgumentException.class, () -> json(List.of(value)), value.getClass().getName());
    }
  }

  @Test
  void mapsAndUnorderedSetsAreTheSameInEveryJvm() {
    var value =
        Map.of(
            "e",
            Set.of(5, 3, 1, 4, 2),
            "d",
            new LinkedHashSet<>(List.of(2, 1)),
            "c",
            3,
            "b",
            2,
            "a",
            1);
    assertEquals("{'a':1,'b':2,'c':3,'d':[2,1],'e':[1,2,3,4,5]}", json(value));
  }

  @Test
  void timesAndOptionalsAreReadAsTheyWereWritten() {
    record Times(
        Date date,
        Timestamp stamp,
        java.sql.Date sql,
        LocalDate day,
        Duration took,
        Optional<Instant> at,
        OptionalInt none) {}
    var time = Instant.parse("2026-03-01T10:15:30.123Z");
    var times =
        new Times(
            Date.from(time),
            Timestamp.from(time),
            java.sql.Date.valueOf("2026-03-01"),
            LocalDate.of(2026, 3, 1),
            Duration.ofSeconds(90),
            Optional.of(time),
            OptionalInt.empty());
    assertEquals(
        "{'date':'@','stamp':'@','sql':'2026-03-01','day':'2026-03-01','took':'PT1M30S','at':'@','none':null}"
            .replace("@", time.toString()),
        json(times));
    assertEquals(times, Message.builder("news", "7-1").data(times).build().json(Times.class));
  }

  @Test
  void aTreeOfJacksonIsWrittenAsItsJsonButNotRead() {
    var message =
        Message.builder("news", "7-1")
            .data(new ObjectMapper().readTree("{\"n\":[9007199254740993]}"))
            .build();
    assertEquals("{\"n\":[9007199254740993]}", message.text());
    assertTrue(
        assertThrows(IllegalArgumentException.class, () -> message.json(JsonNode.class))
            .getMessage()
            .contains("serializer"));
  }

  static class Cents implements JsonSerializer<Integer> {
    @Override
    public JsonElement serialize(Integer cents, Type type, JsonSerializationContext context) {
      return new JsonPrimitive(cents + " ct");
    }
  }

  static class Invoice extends User {
    @SerializedName("no")
    long number = Long.MAX_VALUE;

    @JsonAdapter(Cents.class)
    Integer total = 30;

    transient String cache = "skipped";
    Object[] more = {
      null,
      '<',
      0.1f,
      new BigDecimal("1.10"),
      new UUID(1, 2),
      DayOfWeek.MONDAY,
      new byte[] {1},
      Map.of(1, true)
    };
  }

  @Test
  void anOrdinaryClassHasTheBytesThatGsonWrites() {
    var gson = new GsonBuilder().serializeNulls().disableHtmlEscaping().create();
    assertEquals(gson.toJson(new Invoice()).replace('"', '\''), json(new Invoice()));
  }

  @Test
  void theApplicationsSerializerWritesAndReads() throws Exception {
    record Order(@JsonProperty("order_total") int total) {}
    var mapper = new ObjectMapper();
    var serializer =
        Serializer.of(
            mapper::writeValueAsString,
            (json, type) -> mapper.readValue(json, mapper.constructType(type)));
    try (var node =
        new FakeNode(request ->
            request.body().isEmpty() ? FakeNode.page("C1", "{'order_total':40}") : FakeNode.ACK)) {
      var client = FanfareClient.builder(node.url()).serializer(serializer).build();
      client.publish("news", new Order(30));
      assertEquals("{\"order_total\":30}", node.seen.get(0).body());
      var read = new CompletableFuture<Order>();
      try (var subscription =
          client.newSubscription("news", message -> read.complete(message.json(Order.class)))) {
        subscription.start();
        assertEquals(new Order(40), read.get());
      }
    }
  }
}
