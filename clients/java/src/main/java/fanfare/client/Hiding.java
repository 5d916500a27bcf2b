package fanfare.client;

import com.google.gson.annotations.Expose;
import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Parameter;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * Finds the fields that the annotations of common JSON libraries hide. It knows the annotations by
 * name, so that none of those libraries is a dependency.
 */
final class Hiding {
  /** These hide a property. JPA's Transient is not among them: it concerns only the database. */
  private static final String HIDES =
      ".*\\.(JsonIgnore|JsonBackReference|JsonbTransient|XmlTransient)|(java\\.beans|kotlinx\\.serialization)\\.Transient";

  /** These may hide or mask data, by logic that only their own library can run. */
  private static final String NEEDS_ITS_LIBRARY =
      ".*\\.(JsonFilter|JsonView|JsonValue|JsonSerialize|JsonbTypeAdapter|JsonbTypeSerializer|JsonbVisibility)";

  final Set<Field> hidden = new HashSet<>();

  /** The members that a field's annotation hides in its value. A strict search refuses these. */
  final Map<Field, List<String>> hiddenWithin = new HashMap<>();

  private final Class<?> type;
  private final List<Field> fields;
  private final boolean isStrict;
  private final Set<String> ignoredNames = new HashSet<>();
  private boolean hasWarned;

  private Hiding(Class<?> type, List<Field> fields, boolean isStrict) {
    this.type = type;
    this.fields = fields;
    this.isStrict = isStrict;
    fields.forEach(this::inspect);
    Set<Class<?>> levels = lineage(type);
    levels.removeIf(JsonTree::isPlatform);
    levels.forEach(this::inspect);
    for (Class<?> level : levels) {
      try {
        Arrays.stream(level.getDeclaredMethods()).forEach(this::inspect);
        Arrays.stream(level.getDeclaredConstructors())
            .flatMap(constructor -> Arrays.stream(constructor.getParameters()))
            .forEach(this::inspect);
      } catch (NoClassDefFoundError missing) {
        doubt("a method that needs the missing class " + missing.getMessage());
      }
    }
  }

  /** Finds only what is certainly hidden, and logs a warning where a strict search would throw. */
  static Hiding withoutRefusals(Class<?> type, List<Field> fields) {
    return new Hiding(type, fields, false);
  }

  /** Returns the fields that may be published, or throws if that cannot be decided. */
  static List<Field> visible(Class<?> type, List<Field> fields) {
    Hiding hiding = new Hiding(type, fields, true);
    return fields.stream()
        .filter(field -> !hiding.hidden.contains(field))
        .collect(Collectors.toList());
  }

  /** Returns a class with all its superclasses and interfaces. */
  static Set<Class<?>> lineage(Class<?> type) {
    Set<Class<?>> all = new LinkedHashSet<>();
    for (Class<?> level = type; level != null; level = level.getSuperclass()) {
      all.add(level);
      Arrays.stream(level.getInterfaces()).forEach(face -> all.addAll(lineage(face)));
    }
    return all;
  }

  private void inspect(Field field) {
    // Gson honors a missing Expose only if it is told to.
    boolean lacksExpose =
        isStrict
            && !field.isAnnotationPresent(Expose.class)
            && fields.stream()
                .anyMatch(other ->
                    other.getDeclaringClass() == field.getDeclaringClass()
                        && other.isAnnotationPresent(Expose.class));
    if (lacksExpose || isIgnoredType(field.getType()) || isHidden(field)) {
      hidden.add(field);
    }
  }

  private void inspect(Class<?> level) {
    Checks.require(!isIgnoredType(level), type.getName() + " is hidden by @JsonIgnoreType");
    for (Annotation annotation : annotations(level)) {
      refuseIfOpaque(annotation);
      if (is(annotation, "JsonIgnoreProperties") && !has(annotation, "allowGetters", true)) {
        names(annotation).forEach(name -> ignoredNames.add(bare(name)));
        fields.stream().filter(field -> isListed(field, annotation)).forEach(hidden::add);
      } else if (is(annotation, "JsonIncludeProperties")) {
        fields.stream().filter(field -> !isListed(field, annotation)).forEach(hidden::add);
      } else if (is(annotation, "JsonAutoDetect")
          && has(annotation, "getterVisibility", "NONE")
          && !has(annotation, "fieldVisibility", "ANY")) {
        doubt("@JsonAutoDetect");
      }
    }
  }

  private void inspect(Method method) {
    // Kotlin puts the annotations of a property on a static method of this name.
    boolean isOfKotlin = method.getName().endsWith("$annotations");
    if (Modifier.isStatic(method.getModifiers()) && !isOfKotlin) {
      return;
    }
    if (!ignoredNames.contains(property(method)) && !isHidden(method)) {
      return;
    }
    Class<?> value =
        method.getParameterCount() == 1 ? method.getParameterTypes()[0] : method.getReturnType();
    List<Field> named =
        fields.stream().filter(field -> accesses(method, field)).collect(Collectors.toList());
    hidden.addAll(named);
    for (Field field : fields) {
      // A hidden getPassword() may return the field passwordHash, which no other getter shows.
      if (named.isEmpty()
          && field.getType() == value
          && !hidden.contains(field)
          && isUnreachable(field)) {
        doubt("a hidden " + method.getName() + "(), which may stand for " + field.getName());
      }
    }
  }

  /** A creator's parameter can hide a property too, and Kotlin puts annotations there. */
  private void inspect(Parameter parameter) {
    for (Annotation annotation : annotations(parameter)) {
      if (hides(annotation)
          && fields.stream().noneMatch(field -> annotations(field).contains(annotation))) {
        List<String> names =
            List.of(bare(parameter.getName()), bare(String.valueOf(get(annotation, "value"))));
        fields.stream()
            .filter(field -> names.contains(bare(field.getName())))
            .findAny()
            .ifPresentOrElse(
                hidden::add, () -> doubt("a hidden parameter that is named like no field"));
      }
    }
  }

  private boolean isUnreachable(Field field) {
    return Modifier.isPrivate(field.getModifiers())
        && annotations(field).stream().noneMatch(annotation -> is(annotation, "JsonProperty"))
        && Arrays.stream(type.getMethods())
            .noneMatch(method -> method.getParameterCount() == 0 && accesses(method, field));
  }

  private boolean isHidden(AnnotatedElement member) {
    List<Annotation> annotations = annotations(member);
    if (annotations.stream().anyMatch(Hiding::hides)) {
      return true;
    }
    for (Annotation annotation : annotations) {
      refuseIfOpaque(annotation);
      if (is(annotation, "Json(Ignore|Include)Properties")
          && !names(annotation).isEmpty()
          && !has(annotation, "allowGetters", true)) {
        List<Field> owners =
            fields.stream()
                .filter(field ->
                    field.equals(member)
                        || (member instanceof Method && accesses((Method) member, field)))
                .collect(Collectors.toList());
        if (isStrict || owners.isEmpty() || is(annotation, "JsonIncludeProperties")) {
          doubt("@" + annotation.annotationType().getSimpleName() + " on a property");
        } else {
          owners.forEach(field -> hiddenWithin.put(field, names(annotation)));
        }
      }
    }
    return false;
  }

  private static boolean hides(Annotation annotation) {
    return (annotation.annotationType().getName().matches(HIDES)
            && !has(annotation, "value", false))
        || (is(annotation, "JsonProperty") && has(annotation, "access", "WRITE_ONLY"))
        || (is(annotation, "Expose|JSONField") && has(annotation, "serialize", false))
        || (is(annotation, "Json") && has(annotation, "ignore", true));
  }

  private void refuseIfOpaque(Annotation annotation) {
    // Without any setting, this one only marks a class.
    boolean isMarker =
        is(annotation, "JsonSerialize")
            && Arrays.stream(annotation.annotationType().getDeclaredMethods())
                .allMatch(member -> has(annotation, member.getName(), member.getDefaultValue()));
    if (annotation.annotationType().getName().matches(NEEDS_ITS_LIBRARY) && !isMarker) {
      doubt("@" + annotation.annotationType().getSimpleName());
    }
  }

  private void doubt(String cause) {
    String text =
        type.getName()
            + " has "
            + cause
            + ", so this serializer cannot tell what to hide: "
            + JsonTree.ADVICE;
    Checks.require(!isStrict, text);
    if (!hasWarned) {
      Cluster.LOG.warning(text);
      hasWarned = true;
    }
  }

  static boolean isIgnoredType(Class<?> type) {
    return lineage(type).stream()
        .flatMap(level -> annotations(level).stream())
        .anyMatch(annotation -> is(annotation, "JsonIgnoreType") && has(annotation, "value", true));
  }

  /** Compares a list with the field's own name, and with those that annotations give it. */
  private boolean isListed(Field field, Annotation list) {
    List<AnnotatedElement> members = new ArrayList<>(List.of(field));
    Arrays.stream(type.getMethods())
        .filter(method -> accesses(method, field))
        .forEach(members::add);
    Set<String> known =
        new HashSet<>(
            List.of(
                bare(field.getName()), bare(field.getName().replaceFirst("^is(?=\\p{Lu})", ""))));
    members.stream()
        .flatMap(member -> annotations(member).stream())
        .filter(annotation -> is(annotation, "JsonProperty|JsonGetter"))
        .forEach(annotation -> known.add(bare(String.valueOf(get(annotation, "value")))));
    return names(list).stream().map(Hiding::bare).anyMatch(known::contains);
  }

  private static boolean accesses(Method method, Field field) {
    String own = bare(field.getName());
    return own.equals(property(method))
        || own.equals(bare(method.getName().replace("$annotations", "")));
  }

  private static String property(Method method) {
    return bare(method.getName().replaceAll("^(get|set|is)|\\$annotations$", ""));
  }

  /** Makes a name the same under every naming strategy. */
  private static String bare(String name) {
    return name.replaceAll("[-_.]", "").toLowerCase(Locale.ROOT);
  }

  /** Includes the annotations that an application has bundled in one of its own. */
  private static List<Annotation> annotations(AnnotatedElement element) {
    List<Annotation> all = new ArrayList<>(List.of(element.getDeclaredAnnotations()));
    for (int i = 0; i < all.size(); i++) {
      List<Annotation> inner = List.of(all.get(i).annotationType().getDeclaredAnnotations());
      if (inner.stream().anyMatch(annotation -> is(annotation, "JacksonAnnotationsInside"))) {
        inner.stream().filter(annotation -> !all.contains(annotation)).forEach(all::add);
      }
    }
    return all;
  }

  private static boolean is(Annotation annotation, String simpleNames) {
    return annotation.annotationType().getSimpleName().matches(simpleNames);
  }

  private static boolean has(Annotation annotation, String member, Object value) {
    return String.valueOf(value).equals(String.valueOf(get(annotation, member)));
  }

  private static List<String> names(Annotation annotation) {
    Object names = get(annotation, "value");
    return names instanceof String[] ? List.of((String[]) names) : List.of();
  }

  private static Object get(Annotation annotation, String member) {
    try {
      return annotation.annotationType().getMethod(member).invoke(annotation);
    } catch (ReflectiveOperationException absent) {
      return null;
    }
  }
}
