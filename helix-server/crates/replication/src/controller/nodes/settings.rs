//! What nodes say of their settings, from level 10 on, and what new ones inherit.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::config::agreement::{AllSettings, Declared, Inherited, NodeSettings};
use helix_platform::config::log_dirs::cordons::{CORDONED, DeclaredDirs};
use helix_platform::ids::NodeId;
use helix_platform::ordered::CollectOrdered;
use helix_raft::planted;

use crate::controller::commands::{
    ClientListener, CommandError, CommandResult, ConfigChange, ConfigOperation, ConfigSubject,
    NodeRegistration,
};
use crate::controller::image::ClusterImage;

impl ClusterImage {
    pub fn settings_of(&self, node: NodeId) -> Option<&NodeSettings> {
        self.settings.get(&node)
    }

    /// The log directories that a node has declared.
    pub fn dirs_of(&self, node: NodeId) -> DeclaredDirs<'_> {
        static NOTHING: BTreeMap<String, String> = BTreeMap::new();
        DeclaredDirs(self.settings_of(node).map_or(&NOTHING, |settings| &settings.declared.compared))
    }

    /// Whether `cordoned.log.dirs` has all directories of a node, so that it takes no new replicas.
    pub fn is_cordoned(&self, node: NodeId) -> bool {
        let altered = [Some(node), None].into_iter().find_map(|of| self.broker_configs(of).get(CORDONED));
        self.dirs_of(node).are_all_cordoned(altered)
    }

    /// Whether a node has an authorizer that denies nothing.
    pub fn only_reports(&self, node: NodeId) -> bool {
        let Some(NodeSettings { declared, .. }) = self.settings_of(node) else { return false };
        let places = [self.broker_configs(Some(node)), self.broker_configs(None), &declared.compared];
        let mode = places.into_iter().find_map(|values| values.get("helix.authorizer.mode"));
        declared.guards.contains("authorizer.class.name")
            && mode.is_some_and(|mode| mode.eq_ignore_ascii_case("report"))
    }

    /// Whether a node has an authorizer that denies requests.
    pub fn enforces_acls(&self, node: NodeId) -> bool {
        self.settings_of(node).is_some_and(|it| it.declared.guards.contains("authorizer.class.name"))
            && !self.only_reports(node)
    }

    /// Whether a value that was set through the API overrides the one with which a node starts.
    pub fn is_altered(&self, node: NodeId, name: &str) -> bool {
        [Some(node), None].into_iter().any(|of| self.broker_configs(of).contains_key(name))
    }

    /// Whether both images have the same settings of nodes, and the same altered broker configurations.
    pub fn has_settings_of(&self, other: &Self) -> bool {
        self.settings == other.settings && self.broker_configs == other.broker_configs
    }

    /// Lacks the nodes that have been down since level 10 began.
    pub fn all_settings(&self) -> AllSettings {
        let nodes = self.settings.iter().filter(|_| !planted("own-defaults-count"));
        nodes.map(|(node, it)| (*node, (it.clone(), self.broker_configs(Some(*node)).clone()))).collect_map()
    }

    /// The other nodes that advertise an address of these listeners. Beside the first one, each machine may have
    /// its own loopback listener.
    pub fn nodes_at<'a>(
        &'a self,
        except: NodeId,
        listeners: &'a [ClientListener],
    ) -> impl Iterator<Item = (NodeId, &'a ClientListener)> {
        let is_local = |host: &str| {
            host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
        };
        let public =
            listeners.iter().enumerate().filter(move |(place, it)| *place == 0 || !is_local(&it.host));
        public.flat_map(move |(_, own)| {
            let others = self.brokers.keys().copied().filter(move |node| *node != except);
            others.filter(move |node| self.advertises(*node, own)).map(move |node| (node, own))
        })
    }

    pub(crate) fn advertises(&self, node: NodeId, address: &ClientListener) -> bool {
        let further =
            self.details(node).into_iter().flat_map(|it| &it.listeners).map(|it| (&it.host, it.port));
        let mut all = self.broker(node).map(|it| (&it.host, it.port)).into_iter().chain(further);
        all.any(|(host, port)| host.eq_ignore_ascii_case(&address.host) && port == address.port)
    }

    /// A known disk may drop a guard, because a cluster changes one node at a time.
    pub(crate) fn register_with(
        &mut self,
        registration: NodeRegistration,
        declared: Declared,
    ) -> CommandResult {
        let (node, is_new) = (registration.node, !self.disks.contains_key(&registration.disk));
        let guards = || self.settings.values().map(|settings| &settings.declared.guards);
        let missing = guards().take(1).flat_map(|first| first.difference(&declared.guards));
        let missing: Vec<&str> =
            missing.filter(|it| guards().all(|all| all.contains(*it))).map(String::as_str).collect();
        if is_new && !missing.is_empty() {
            let reason = format!(
                "it lacks what all other nodes have: {}. Give it the same settings",
                missing.join(", ")
            );
            return Err(CommandError::JoinRefused { node, reason });
        }
        let outcome = self.register_node(registration)?;
        let settings = Arc::make_mut(&mut self.settings).entry(node);
        let settings = settings.or_insert_with(|| NodeSettings {
            inherited: (!is_new).then(Inherited::new),
            ..Default::default()
        });
        if let Some(inherited) = settings.inherited.as_mut().filter(|_| is_new) {
            // Its old disk may have been the last with a value that keeps records.
            inherited.extend(
                settings.declared.values.iter().map(|(name, value)| (name.clone(), (value.clone(), node))),
            );
        }
        settings.declare(declared);
        Ok(outcome)
    }

    /// A late repetition must not bring back what was unset.
    pub(crate) fn inherit(&mut self, node: NodeId, inherited: Inherited) {
        if let Some(settings) = Arc::make_mut(&mut self.settings).get_mut(&node) {
            settings.inherited.get_or_insert(inherited);
        }
    }

    /// Unsetting a value of one node removes the altered one, and otherwise the inherited one.
    pub(crate) fn disinherit(&mut self, change: &ConfigChange) {
        let ConfigSubject::Broker(node) = change.subject else { return };
        let is_altered =
            |name| self.broker_configs.get(&change.subject).is_some_and(|all| all.contains_key(name));
        let inherited = Arc::make_mut(&mut self.settings).get_mut(&node).and_then(|it| it.inherited.as_mut());
        let Some(inherited) = inherited else { return };
        for (name, _) in
            change.values.iter().filter(|(name, how)| **how == ConfigOperation::Delete && !is_altered(*name))
        {
            inherited.remove(name);
        }
    }
}
