//! Merges the layers of a configuration: defaults, file, environment and flags. An unknown key is
//! rejected with a suggestion.

use std::collections::BTreeMap;
use std::path::Path;

use toml::{Table, Value};

use super::file_names::{looks_like_path, may_be_secret, names_file};
use super::problem::{Problem, Problems, Source};
use super::{Auth, Config, Logs, Outbound, entries, lines, messages, validate};

/// The effective value of one key, and its source.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    pub key: String,
    pub value: Value,
    pub source: Source,
    /// Whether the value must be hidden when it is displayed.
    pub secret: bool,
}

/// Values by dotted key, each with its source; later layers win.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    values: BTreeMap<String, (Value, Source)>,
    /// The sources of the members of lists of tables.
    members: BTreeMap<String, Source>,
    problems: Vec<Problem>,
}

impl Layers {
    /// The prefix of environment variables: `FANFARE_EDGE__LISTEN` is `edge.listen`.
    pub const PREFIX: &'static str = "FANFARE_";

    /// Variables that CLI clients use, and that are therefore not configuration keys.
    const CLIENT: [&'static str; 10] = [
        "FANFARE_URL",
        "FANFARE_GRPC",
        "FANFARE_CA",
        "FANFARE_TOKEN",
        "FANFARE_TOKEN_FILE",
        "FANFARE_BIN",
        "FANFARE_OPS",
        "FANFARE_OPS_TOKEN",
        "FANFARE_LOG",
        // See `fanfare_core::injected`.
        "FANFARE_BUG",
    ];

    /// Applies the contents of a TOML file. `name` appears in error messages.
    pub fn file(&mut self, name: &str, text: &str) {
        match text.parse::<Table>() {
            Ok(table) => {
                let lines = lines::key_lines(text);
                let source = |key: &str| Source::File {
                    name: name.to_owned(),
                    line: lines.get(key).copied().unwrap_or(1),
                };
                self.table("", table, &source);
            }
            Err(error) => {
                let what = messages::syntax_error(text, &error);
                self.problems.push(Problem::new(name, what));
            }
        }
    }

    /// Resolves the file's relative paths of keys and certificates against its directory, `dir`. A
    /// path that `exists` from the working directory is kept, because existing setups rely on that.
    pub fn locate_files(&mut self, dir: &Path, exists: impl Fn(&Path) -> bool) {
        let locate = |key: &str, value: &mut Value| {
            if let (true, Value::String(path)) = (names_file(key), value)
                && !path.is_empty()
                && !exists(Path::new(path))
                // Behind a directory, a misplaced secret would look like a path.
                && (looks_like_path(path) || exists(&dir.join(&*path)))
            {
                *path = dir.join(&*path).display().to_string();
            }
        };
        for (key, (value, source)) in &mut self.values {
            if matches!(source, Source::File { .. }) {
                locate(key, value);
                for (key, value) in entries::members(key, value) {
                    locate(&key, value);
                }
            }
        }
    }

    /// Applies the environment variables that have the prefix.
    pub fn environment(&mut self, vars: impl IntoIterator<Item = (String, String)>) {
        for (name, raw) in vars {
            let Some(rest) = name.strip_prefix(Self::PREFIX) else {
                continue;
            };
            if Self::CLIENT.contains(&name.as_str()) || is_set_by_kubernetes(rest, &raw) {
                continue;
            }
            let key = rest.to_lowercase().replace("__", ".");
            // A variable that was read from a file may start with that file's byte order mark.
            let value = parse_scalar(&key, raw.trim_start_matches('\u{feff}'));
            self.set(key, value, Source::Environment(name));
        }
    }

    /// Applies a command-line flag.
    pub fn flag(&mut self, key: &str, value: impl Into<Value>) {
        self.set(key.to_owned(), value.into(), Source::Flag);
    }

    /// Replaces the default of a key, unless a layer has set it.
    pub fn default_to(&mut self, key: &str, value: impl Into<Value>) {
        let entry = self.values.entry(key.to_owned());
        entry.or_insert_with(|| (value.into(), Source::Default));
    }

    /// Returns a key's value, if a layer has set it.
    pub fn value(&self, key: &str) -> Option<Value> {
        self.values.get(key).map(|(value, _)| value.clone())
    }

    /// Returns the source of a key's value.
    pub fn source(&self, key: &str) -> Source {
        self.values
            .get(key)
            .map_or(Source::Default, |(_, source)| source.clone())
    }

    /// Returns every known key with its effective value.
    pub fn settings(&self) -> Vec<Setting> {
        let setting = |key: String| {
            let (value, source) = match self.values.get(&key) {
                Some((value, source)) => (value.clone(), source.clone()),
                None => (default_of(&key)?, Source::Default),
            };
            let secret = is_hidden(&key, &value);
            Some(Setting {
                key,
                value,
                source,
                secret,
            })
        };
        let all = all_keys().into_iter().filter_map(setting);
        all.flat_map(|setting| self.split_list(setting)).collect()
    }

    /// Replaces a list of tables with its members, so that their secrets can be hidden.
    fn split_list(&self, mut setting: Setting) -> Vec<Setting> {
        if !entries::is_list(&setting.key) || setting.value.as_array().is_some_and(Vec::is_empty) {
            return vec![setting];
        }
        let member = |(key, value): (String, &mut Value)| {
            // An unknown key may be a misspelled secret.
            entries::section_key(&key).filter(|key| known(key) && !entries::is_list(key))?;
            Some(Setting {
                value: value.clone(),
                source: self.members.get(&key)?.clone(),
                secret: is_hidden(&key, value),
                key,
            })
        };
        let members = entries::members(&setting.key, &mut setting.value);
        members.into_iter().filter_map(member).collect()
    }

    /// Returns a configuration with only `push`, `outbound`, `outbox`, `raft` and the dialects, as `fanfare
    /// dev` runs them, and the dialects' settings that have a preset or a layer's value.
    pub fn dev_dialects(mut self) -> Result<(Config, Vec<Setting>), Problems> {
        let base = Config::default();
        self.values.retain(|key, _| {
            let section = key.split_once('.').map(|(section, _)| section);
            let mut dialects = base.dialect_sections();
            matches!(section, Some("push" | "outbound" | "outbox" | "raft"))
                || dialects.any(|(name, _)| Some(name) == section)
        });
        // A secret in a file replaces the preset too, which would otherwise stay valid.
        let own = self.clone().checked(|_, _| ())?;
        let own = Vec::from_iter(own.dialect_sections().flat_map(|(_, one)| one.secrets()));
        for (key, value) in base.presets() {
            if !own
                .iter()
                .any(|secret| secret.key == key && secret.is_set())
            {
                self.default_to(key, parse_scalar(key, value));
            }
        }
        let mut settings = self.settings();
        settings.retain(|setting| self.values.contains_key(&setting.key));
        let others = ["push.", "outbound.", "outbox.", "raft."];
        settings.retain(|setting| !others.iter().any(|of| setting.key.starts_with(of)));
        self.default_to("push.web.contact", "mailto:dev@example.com");
        let config = self.checked(|config, problems| {
            validate::check_dialects(config, problems);
            validate::check_push(config, problems);
            validate::check_outbox(config, problems);
            validate::check_raft(config, problems);
        })?;
        Ok((config, settings))
    }

    /// Returns the logging settings, with defaults in place of invalid values. They are needed
    /// first, to report problems with the rest of the configuration.
    pub fn logs(&self) -> Logs {
        let mut logs = Logs::default();
        if let Some(format) = self
            .value("logs.format")
            .and_then(|format| format.try_into().ok())
        {
            logs.format = format;
        }
        let filter = self.value("logs.filter");
        if let Some(filter) = filter.as_ref().and_then(Value::as_str)
            && validate::is_filter(filter)
        {
            filter.clone_into(&mut logs.filter);
        }
        logs
    }

    /// Returns the `auth` section or all of its problems. Other sections are ignored.
    pub fn auth(mut self) -> Result<Auth, Problems> {
        self.values.retain(|key, _| key.starts_with("auth."));
        let config = self.checked(validate::check_auth)?;
        Ok(config.auth)
    }

    /// Returns the `outbound` section or all of its problems. Other sections are ignored.
    pub fn outbound(mut self) -> Result<Outbound, Problems> {
        self.values.retain(|key, _| key.starts_with("outbound."));
        Ok(self.checked(|_, _| ())?.outbound)
    }

    /// Returns the resolved configuration or all of its problems.
    pub fn resolve(self) -> Result<Config, Problems> {
        let mut config = self.checked(validate::check)?;
        config.advertise();
        config.split_seeds();
        Ok(config)
    }

    fn checked(mut self, check: fn(&Config, &mut Problems)) -> Result<Config, Problems> {
        // After a syntax error, any key that seems to be missing may be in the file, so nothing
        // else is reported.
        if !self.problems.is_empty() {
            return Err(Problems(self.problems));
        }
        let mut root = defaults();
        let sources: BTreeMap<String, Source> = self
            .values
            .iter()
            .map(|(key, (_, source))| (key.clone(), source.clone()))
            .chain(std::mem::take(&mut self.members))
            .collect();
        for (key, (value, source)) in std::mem::take(&mut self.values) {
            if known(&key) {
                let mut trial = root.clone();
                put(&mut trial, &key, value.clone());
                match deserialize(trial.clone()) {
                    Ok(_) => root = trial,
                    Err(error) => self
                        .problems
                        .push(invalid_value(&key, &value, &source, &error)),
                }
            } else if let Some((list, _)) = key
                .rsplit_once('.')
                .filter(|(list, _)| entries::is_list(list) && known(list))
            {
                self.problems
                    .push(Problem::new(&key, entries::advice(list)));
            } else if matches!(source, Source::File { .. })
                && let Some(meant) =
                    without_table(&key).filter(|meant| !sources.contains_key(*meant))
            {
                self.problems.push(Problem::misplaced(&key, meant));
            } else {
                self.problems.push(Problem::unknown(&key, nearest(&key)));
            }
        }
        let mut config = deserialize(root)
            .map_err(|why| Problems(vec![Problem::new("", why.inner().message())]))?;
        // A value that comes from a file, such as a Kubernetes Secret, often ends with a newline.
        let ops = &mut config.ops;
        for text in [
            &mut ops.token.0,
            &mut ops.second_token.0,
            &mut config.auth.jwks_url,
        ] {
            *text = text.trim().to_owned();
        }
        config.push.trim();
        let mut invalid = Problems(Vec::new());
        check(&config, &mut invalid);
        let Problems(mut invalid) = invalid;
        // A rejected value was replaced by its default, and a problem with that would only confuse.
        invalid.retain(|found| self.problems.iter().all(|known| known.key != found.key));
        self.problems.extend(invalid);
        if self.problems.is_empty() {
            Ok(config)
        } else {
            for problem in &mut self.problems {
                if let Some(source) = sources.get(&problem.key) {
                    problem.source = source.clone();
                }
            }
            Err(Problems(self.problems))
        }
    }

    fn table(&mut self, prefix: &str, table: Table, source: &dyn Fn(&str) -> Source) {
        for (name, mut value) in table {
            let key = lines::join_key(prefix, &name);
            if let Value::Table(inner) = value {
                self.table(&key, inner, source);
            } else {
                for (member, _) in entries::members(&key, &mut value) {
                    let source = source(&member);
                    self.members.insert(member, source);
                }
                let source = source(&key);
                self.set(key, value, source);
            }
        }
    }

    pub(super) fn report(&mut self, problem: Problem) {
        self.problems.push(problem);
    }

    pub(super) fn set(&mut self, key: String, value: Value, source: Source) {
        self.values.insert(key, (value, source));
    }
}

/// Returns true for the variables that Kubernetes sets for services named `fanfare` or `fanfare-…`.
/// `rest` is the name without the prefix. Nested configuration keys differ from these by their
/// double underscore.
fn is_set_by_kubernetes(rest: &str, raw: &str) -> bool {
    if rest == "PORT" || ["PORT_", "SERVICE_"].iter().any(|of| rest.starts_with(of)) {
        return true;
    }
    let whole = format!("_{rest}");
    let is_port = |part: &str| {
        let digits = part.split('_').next().unwrap_or_default();
        !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit())
    };
    ["_SERVICE_HOST", "_SERVICE_PORT"]
        .iter()
        .any(|of| whole.contains(of))
        || whole.ends_with("_PORT") && raw.contains("://")
        || whole.split("_PORT_").skip(1).any(is_port)
}

type ValueError = serde_path_to_error::Error<toml::de::Error>;

fn deserialize(table: Table) -> Result<Config, ValueError> {
    serde_path_to_error::deserialize(Value::Table(table))
}

/// Describes a value that does not fit its key. The parser's message is not used where it could
/// quote a secret.
fn invalid_value(key: &str, value: &Value, source: &Source, error: &ValueError) -> Problem {
    let (path, message) = (error.path().to_string(), error.inner().message());
    let key = if path.contains("].") { &path } else { key };
    let what = if entries::is_list(key) {
        entries::advice(key)
    } else if (is_secret(key) || names_file(key)) && message.starts_with("invalid type") {
        "expected a string: write it in quotes".to_owned()
    } else {
        let is_in_file = matches!(source, Source::File { .. });
        messages::value_error(message, value.as_str().filter(|_| is_in_file))
    };
    Problem::new(key, what)
}

fn defaults() -> Table {
    match Value::try_from(Config::default()) {
        Ok(Value::Table(table)) => table,
        Ok(_) | Err(_) => Table::new(),
    }
}

fn default_of(key: &str) -> Option<Value> {
    let root = Value::Table(defaults());
    let mut parts = key.split('.');
    parts
        .try_fold(&root, |at, part| at.as_table()?.get(part))
        .cloned()
}

fn flatten(prefix: &str, table: &Table, out: &mut Vec<String>) {
    for (name, value) in table {
        let key = lines::join_key(prefix, name);
        match value.as_table() {
            Some(inner) => flatten(&key, inner, out),
            None => out.push(key),
        }
    }
}

pub(super) fn all_keys() -> Vec<String> {
    let mut keys = Vec::new();
    flatten("", &defaults(), &mut keys);
    keys
}

/// Returns true if a key's value is itself a secret, rather than the path of one.
pub(super) fn is_secret(key: &str) -> bool {
    let last = key.rsplit('.').next().unwrap_or(key);
    let is_named = |word: &str| last == word || last.ends_with(&format!("_{word}"));
    let words = ["token", "secret", "password", "api_key"];
    matches!(key, "outbox.url" | "centrifugo.proxy.static_headers")
        || words.into_iter().any(is_named)
}

/// Returns true if a value is a secret, or may be one that was given instead of its file.
fn is_hidden(key: &str, value: &Value) -> bool {
    is_secret(key) || (names_file(key) && value.as_str().is_none_or(may_be_secret))
}

fn known(key: &str) -> bool {
    all_keys().iter().any(|k| k == key)
}

/// Returns the known key that `key` ends with. A line that is appended to a file joins its last table.
fn without_table(key: &str) -> Option<&str> {
    let mut ends = key.match_indices('.').map(|(at, _)| &key[at + 1..]);
    ends.find(|end| known(end))
}

fn nearest(key: &str) -> Option<String> {
    let scored = all_keys()
        .into_iter()
        .map(|k| (strsim::jaro_winkler(key, &k), k));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 > 0.8).then_some(best.1)
}

fn put(root: &mut Table, key: &str, value: Value) {
    let mut at = root;
    let mut parts = key.split('.').peekable();
    while let Some(part) = parts.next() {
        if parts.peek().is_none() {
            at.insert(part.to_owned(), value);
            return;
        }
        let next = at
            .entry(part.to_owned())
            .or_insert_with(|| Value::Table(Table::new()));
        match next.as_table_mut() {
            Some(table) => at = table,
            None => return,
        }
    }
}

/// Parses a variable's text as the type of the key's default value.
fn parse_scalar(key: &str, raw: &str) -> Value {
    let text = || Value::String(raw.to_owned());
    let list = || {
        let items = raw
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty());
        Value::Array(items.map(|item| Value::String(item.to_owned())).collect())
    };
    // These take one value or a list. The commas of a distinguished name (`CN=a,O=b`) do not make
    // it a list.
    let is_list =
        matches!(key, "auth.issuer" | "auth.audience") && raw.contains(',') && !raw.contains('=');
    match default_of(key) {
        Some(Value::Integer(_)) => raw.trim().parse().map_or_else(|_| text(), Value::Integer),
        Some(Value::Boolean(_)) => raw.trim().parse().map_or_else(|_| text(), Value::Boolean),
        Some(Value::Array(_)) => list(),
        _ if is_list => list(),
        _ => text(),
    }
}
