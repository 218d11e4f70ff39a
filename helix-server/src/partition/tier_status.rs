//! What goes wrong between a replica and the store.

#[derive(Debug, Default)]
pub(crate) struct TierStatus {
    pub(crate) upload_error: Option<String>,
    pub(crate) trim_error: Option<String>,
    /// The last offset that a client could not read, and why.
    pub(crate) read_error: Option<(i64, String)>,
    /// The disk is nearly full, and uploads don't keep up.
    pub(crate) refuses_writes: bool,
    /// The objects up to this offset were there when the replica last looked.
    pub(crate) found_end: i64,
}

impl TierStatus {
    pub(crate) fn error(&self) -> Option<String> {
        let all = [
            self.refuses_writes.then(|| {
                "writes are refused until uploads catch up, because the disk is 90 % full".to_owned()
            }),
            self.read_error.as_ref().map(|(offset, why)| format!("can't read offset {offset}: {why}")),
            self.upload_error.as_ref().map(|why| format!("can't upload: {why}")),
            self.trim_error.as_ref().map(|why| format!("records stay on the disk: {why}")),
        ];
        all.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"))
    }
}
