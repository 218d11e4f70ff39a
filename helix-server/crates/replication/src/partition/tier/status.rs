//! What goes wrong between a replica and the store.

#[derive(Debug, Default)]
pub struct TierStatus {
    pub(crate) upload_error: Option<String>,
    pub(crate) trim_error: Option<String>,
    /// The last offset that a client could not read, and why.
    pub(crate) read_error: Option<(i64, String)>,
    /// The disk is nearly full, and uploads don't keep up.
    pub(crate) refuses_writes: bool,
    /// The objects up to this offset were there when the replica last looked.
    pub(crate) found_end: i64,
    /// Until then, another replica may have the only copy of some records.
    pub(crate) has_found_all: bool,
    /// What the audit has missed in the store.
    pub(crate) audit_error: Option<String>,
    pub(crate) described: Described,
    /// Object deletion has found a folder with this partition's group id, and needs a current description.
    pub is_description_wanted: bool,
    /// Why the description can't be written, or the history attached.
    pub(crate) description_error: Option<String>,
}

/// What a leader has written to the store about its segments.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Described {
    /// The leader epoch, and the node's token in the store.
    pub(crate) writer: (i32, Option<u64>),
    /// See `tier::description::Version`. It is 0 before the first attempt.
    pub(crate) generation: u64,
    pub(crate) attempts: u64,
    /// The number and the end of the last whole list.
    pub(crate) base: Option<(u64, i64)>,
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// A hash of the topic's settings.
    pub(crate) topic: u32,
}

impl TierStatus {
    pub(crate) fn note_lost(&mut self, offset: i64) {
        (self.found_end, self.has_found_all) = (self.found_end.min(offset), false);
    }

    pub(crate) fn error(&self) -> Option<String> {
        let all = [
            self.refuses_writes
                .then(|| "writes are refused until uploads catch up, because a disk is 90 % full".to_owned()),
            self.read_error.as_ref().map(|(offset, why)| format!("can't read offset {offset}: {why}")),
            self.upload_error.as_ref().map(|why| format!("can't upload: {why}")),
            self.trim_error.as_ref().map(|why| format!("records stay on the disk: {why}")),
            self.description_error.clone(),
            self.audit_error.clone().filter(|_| self.read_error.is_none()),
        ];
        all.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"))
    }
}
