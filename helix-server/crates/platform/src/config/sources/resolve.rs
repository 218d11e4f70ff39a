//! Combines the values from all sources into a configuration, and reports everything that is wrong with them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::given::{Given, Source};
use super::{dev, environment, file, inert, kafka_volume, suggest, translate};
use crate::config::access::{connection_limits, ineffective, jaas_users, peer_port};
use crate::config::error::{ConfigError, ConfigErrors};
use crate::config::live::DEFAULT_REPLICAS;
use crate::config::log_dirs::primary_dir;
use crate::config::log_dirs::primary_dir::METADATA_LOG_DIR;
use crate::config::note::Note;
use crate::config::properties::{self, BrokerConfig, CLUSTER_REPLICAS, PROPERTIES};
use crate::config::restart::{first_start, lines};
use crate::config::settings::{self, SETTINGS, ServerConfig};
use crate::config::topic::{TopicConfigError, defaults, tier};
use crate::config::value::units::Quantity;
use crate::ordered::OrderBy;
use crate::secrets::is_secret;

/// The values from all sources, and the errors so far.
#[derive(Debug, Default)]
pub struct Gathered {
    /// Set by `--dev`.
    pub dev_directory: Option<PathBuf>,
    /// The environment asks for `--dev`.
    pub is_dev: bool,
    of_kafka: Vec<(String, String)>,
    given: Vec<Given>,
    notes: Vec<Note>,
    problems: Vec<ConfigError>,
}

impl Gathered {
    /// Reads the environment and the configuration file: `file`, or else the one that the environment names.
    pub fn read(environment: impl IntoIterator<Item = (OsString, OsString)>, file: Option<&Path>) -> Self {
        let found = environment::read(environment);
        let mut gathered = Self {
            given: found.given,
            notes: found.notes,
            problems: found.problems,
            dev_directory: None,
            is_dev: found.is_dev,
            of_kafka: found.of_kafka,
        };
        if let Some(path) = file.or(found.config_file.as_deref().map(Path::new)) {
            let contents = file::read(path);
            gathered.given.extend(contents.given);
            gathered.problems.extend(contents.problems);
        }
        gathered
    }

    /// Adds a value, or an error.
    pub fn add(&mut self, given: Result<Given, ConfigError>) {
        match given {
            Ok(given) => self.given.push(given),
            Err(problem) => self.problems.push(problem),
        }
    }

    /// Combines the values. Later values of the same source override earlier ones.
    ///
    /// # Errors
    /// All errors: unknown names, values that are invalid or contradict each other, and settings that Helix
    /// must not ignore.
    pub fn resolve(self) -> Result<ServerConfig, ConfigErrors> {
        let Self { mut given, mut notes, mut problems, dev_directory, of_kafka, .. } = self;
        let (of_kafka, takes_kafka_variables) =
            kafka_volume::take(&of_kafka, &given, dev_directory.is_some());
        given.splice(0..0, of_kafka.given);
        notes.extend(of_kafka.notes);
        problems.extend(of_kafka.problems);
        given.order_by_key(|given| given.source); // stable: order within a source is kept
        let lines = lines::watched(&given);
        let (warnings, refusals) = first_start::check(&given, dev_directory.is_some());
        notes.extend(warnings);
        // The image's values only fill gaps: nothing else may give way to them, or conflict with them.
        let mut of_image: Vec<Given> = given.extract_if(.., |given| given.source == Source::Image).collect();
        let is_in_image = of_image.iter().any(|given| given.name == "data-dir");
        let mut translated = translate::translate(&given, is_in_image);
        hide_user_info(&mut translated.problems, &given);
        let is_new_with_users = translated.credentials.jaas_users.need_mark()
            && (dev_directory.is_some() || primary_dir::is_new_node(&[&of_image[..], &given].concat()));
        of_image.retain(|given| given.name != "listen" || translated.listeners.is_empty());
        notes.extend(translated.notes);
        // Helix's own names override Kafka's.
        given.retain(|given| !translate::is_translated(&given.name));
        given.splice(0..0, of_image.into_iter().chain(translated.given));
        given.order_by_key(|given| given.source);
        if let Some(directory) = dev_directory {
            problems.extend(dev::refusals(&given));
            dev::add_defaults(&mut given, translated.listeners.first(), &directory);
        }
        let lacks_settings = !translated.problems.is_empty();
        problems.extend(translated.problems);
        let lacks_listeners = !problems.is_empty();
        let mut reader = Reader {
            notes,
            problems,
            lacks_settings,
            lacks_listeners,
            used: translated.used,
            lines,
            ..Reader::default()
        };
        reader.raw.image_data_dir = overridden_by_file(&given, "data-dir").map(PathBuf::from);
        reader.raw.takes_kafka_variables = takes_kafka_variables;
        reader.raw.secondary_dirs = translated.secondary_dirs;
        reader.raw.credentials = translated.credentials;
        reader.raw.listeners = translated.listeners;
        reader.raw.listener_name = translated.listener_name;
        for given in &given {
            match reader.take(given) {
                // Earlier releases have started with any value.
                Err(problem @ ConfigError::BadValue { .. }) if was_ignored(given, is_in_image) => {
                    reader.notes.push(Note::warning(format!("{problem}. The value is ignored")));
                }
                taken => reader.problems.extend(taken.err()),
            }
        }
        reader.problems.extend(refusals);
        hide_user_info(&mut reader.problems, &given);
        let mut config = reader.finish()?;
        peer_port::settle(&mut config).map_err(|problem| ConfigErrors(vec![problem]))?;
        drop_dormant_users(&mut config, is_new_with_users);
        Ok(config)
    }
}

/// Drops the users of `sasl.jaas.config` that an earlier release may have ignored.
fn drop_dormant_users(config: &mut ServerConfig, is_new_node: bool) {
    // No file of Kafka's names a users file. So this one may be a copy from an older node, for a restore.
    let may_be_older = config.broker.users_file.is_some();
    let users = &mut config.credentials.jaas_users;
    let is_first_start = is_new_node && !may_be_older;
    if users.need_mark() && !is_first_start && !config.data_dir.join(jaas_users::MARK).exists() {
        config.provenance.notes.extend(users.drop_dormant());
    }
    config.provenance.notes.extend(users.drop_placeholders());
}

fn hide_user_info(problems: &mut [ConfigError], given: &[Given]) {
    for problem in problems {
        given.iter().for_each(|given| problem.hide_user_info_of(given));
    }
}

fn was_ignored(given: &Given, is_in_image: bool) -> bool {
    let shuts_out = given.value.split(',').any(|it| it.trim().ends_with(":0"));
    let is_limit = connection_limits::NAMES.contains(&&*given.name);
    given.name.starts_with("group.share.") || (is_limit && !shuts_out && !is_in_image)
}

/// The image's value of a setting, if that of the file is in force.
fn overridden_by_file<'a>(given: &'a [Given], name: &str) -> Option<&'a str> {
    let mut values = given.iter().filter(|given| given.name == name);
    let (first, last) = (values.next()?, values.next_back()?);
    (first.source == Source::Image && last.source == Source::File).then_some(&first.value)
}

/// Combines values into a configuration.
///
/// # Errors
/// As [`Gathered::resolve`].
pub fn resolve(given: Vec<Given>) -> Result<ServerConfig, ConfigErrors> {
    Gathered { given, ..Gathered::default() }.resolve()
}

#[derive(Default)]
struct Reader {
    broker: BrokerConfig,
    raw: settings::RawSettings,
    /// Where each value in force was set.
    places: BTreeMap<&'static str, String>,
    inert: BTreeMap<&'static str, String>,
    lines: Vec<Given>,
    notes: Vec<Note>,
    problems: Vec<ConfigError>,
    /// Whether a setting is missing because of an error. Then the settings cannot be checked against each
    /// other.
    lacks_settings: bool,
    /// Whether a listener may be missing because of an error. Then its properties seem unused, but are valid.
    lacks_listeners: bool,
    /// Properties that a listener has used.
    used: BTreeSet<String>,
}

impl Reader {
    fn take(&mut self, given: &Given) -> Result<(), ConfigError> {
        if self.used.contains(&given.name) {
            return Ok(());
        }
        if let Some(ineffective::Access::Restricted(why)) = ineffective::of(&given.name, &given.value) {
            if let Some(meant) = ineffective::meant_by(&given.name).filter(|_| why == ineffective::UNUSED) {
                return Err(ConfigError::UnknownName { place: given.place.clone(), nearest: Some(meant) });
            }
            if self.lacks_listeners && why == ineffective::UNUSED {
                return Ok(());
            }
            let reason =
                format!("{why}. The node refuses to start with this setting: remove it to accept that");
            return Err(ConfigError::Refused { place: given.place.clone(), reason });
        }
        let name = if let Some(property) = properties::find(&given.name) {
            property.set(&mut self.broker, &plain(given)?).map_err(|expected| bad_value(given, expected))?;
            property.name
        } else if let Some(setting) = settings::find(&given.name) {
            (setting.set)(&mut self.raw, &given.value).map_err(|expected| {
                self.lacks_settings = true;
                bad_value(given, expected)
            })?;
            setting.name
        } else if let Some((name, property)) = defaults::find(&given.name) {
            let value = plain(given)?;
            self.broker.topic_defaults.set(property, &value).map_err(|error| of_topics(given, error))?;
            if let Some(why) = property.ignored_because(&value) {
                self.notes.push(Note::info(format!("{}: it has no effect: {why}", given.place)));
            }
            name
        } else if let Some((inert, why)) = inert::find(&given.name) {
            let verdict = if inert.name == METADATA_LOG_DIR { "" } else { "it has no effect: " };
            self.notes.push(Note::info(format!("{}: {verdict}{why}", given.place)));
            if !is_secret(inert.name) {
                self.inert.insert(inert.name, given.value.clone());
            }
            inert.name
        } else if ineffective::of(&given.name, &given.value).is_some() {
            return Ok(());
        } else if let Some(whose) = inert::of_others(&given.name) {
            self.notes.push(Note::info(format!("{}: it has no effect: it belongs to {whose}", given.place)));
            return Ok(());
        } else {
            return Err(unknown(given));
        };
        self.places.insert(name, given.place.clone());
        Ok(())
    }

    fn finish(mut self) -> Result<ServerConfig, ConfigErrors> {
        // After an error, a valid property can contradict the default that stands in for the invalid one.
        let is_whole = !self
            .problems
            .iter()
            .any(|problem| matches!(problem, ConfigError::BadValue { .. } | ConfigError::InFile { .. }));
        self.problems.extend(self.broker.check().err().filter(|_| is_whole).map(ConfigError::Contradiction));
        let mut expected = self.broker.clone();
        let nodes = self.raw.peers.as_ref().map_or(1, Vec::len);
        if nodes >= CLUSTER_REPLICAS as usize && !self.places.contains_key(DEFAULT_REPLICAS) {
            // A node warns when it finds that its cluster has the earlier default.
            expected.default_replication_factor = CLUSTER_REPLICAS;
        }
        self.notes.extend(expected.contradictions().into_iter().map(Note::warning));
        let provenance = settings::Provenance {
            places: self.places,
            inert: self.inert,
            lines: self.lines,
            notes: self.notes,
        };
        match self.raw.resolve(self.broker, provenance) {
            Ok(config) if self.problems.is_empty() => return Ok(config),
            Err(problem) if !self.lacks_settings => self.problems.push(problem),
            _ => {}
        }
        // Each listener reports a line that several of them use.
        let mut seen = BTreeSet::new();
        self.problems.retain(|problem| seen.insert(problem.to_string()));
        Err(ConfigErrors(self.problems))
    }
}

/// The value without its unit.
fn plain(given: &Given) -> Result<Cow<'_, str>, ConfigError> {
    match Quantity::by(&given.name) {
        Some(quantity) => quantity.plain(&given.value).map_err(|expected| bad_value(given, expected)),
        None => Ok(given.value.as_str().into()),
    }
}

fn plain_number(given: &Given) -> Option<i64> {
    Quantity::by(&given.name)?.plain(&given.value).ok()?.parse().ok()
}

fn bad_value(given: &Given, expected: String) -> ConfigError {
    let is_number = plain_number(given).is_some();
    let units = Quantity::by(&given.name).filter(|_| !is_number);
    let units = units.map(|quantity| format!("; {}", quantity.example()));
    ConfigError::BadValue {
        place: given.place.clone(),
        // A wrong URL may have credentials.
        value: if given.name == tier::STORE { "(hidden)".to_owned() } else { given.value.clone() },
        expected: expected + &units.unwrap_or_default(),
    }
}

/// Converts the error of a default for topics.
fn of_topics(given: &Given, error: TopicConfigError) -> ConfigError {
    match error {
        TopicConfigError::BadValue { reason, .. } => bad_value(given, reason),
        TopicConfigError::UnknownName { nearest, .. } => {
            ConfigError::UnknownName { place: given.place.clone(), nearest }
        }
    }
}

fn unknown(given: &Given) -> ConfigError {
    let names = PROPERTIES.iter().map(|property| property.name);
    let names = names.chain(SETTINGS.iter().map(|setting| setting.name)).chain(defaults::names());
    let names = names.chain(translate::TRANSLATED.iter().map(|(name, _)| *name));
    ConfigError::UnknownName { place: given.place.clone(), nearest: suggest::nearest(&given.name, names) }
}
