//! Tables: aligned columns for people, lists of objects for programs.

use std::fmt;

use serde_json::{Map, Value};

/// A longer cell does not widen its column. Clients choose names of up to 32 kB.
const MAX_WIDTH: usize = 255;

/// Rows with the same columns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Table {
    /// The names of the columns, as JSON has them.
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
}

impl Table {
    /// A table without rows.
    pub(crate) fn new(columns: &'static [&'static str]) -> Self {
        Self { columns, rows: Vec::new() }
    }

    /// Adds a row, with a value for each column.
    pub(crate) fn row(&mut self, row: impl IntoIterator<Item = Value>) {
        let row = Vec::from_iter(row);
        debug_assert_eq!(row.len(), self.columns.len(), "{:?}", self.columns);
        self.rows.push(row);
    }

    /// For a column of warnings, which most tables don't need.
    pub(crate) fn drop_last_column_if_empty(&mut self) {
        if self.rows.iter().all(|row| row.last().is_some_and(Value::is_null)) {
            self.drop_last_column();
        }
    }

    /// For a column that only people need.
    pub(crate) fn drop_last_column(&mut self) {
        if let Some((_, others)) = self.columns.split_last() {
            self.columns = others;
            self.rows.iter_mut().for_each(|row| row.truncate(others.len()));
        }
    }

    /// Whether there are no rows.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// A list with an object for each row.
    pub(crate) fn to_json(&self) -> Value {
        let object = |row: &Vec<Value>| -> Map<String, Value> {
            self.columns.iter().map(|name| (*name).to_owned()).zip(row.iter().cloned()).collect()
        };
        self.rows.iter().map(|row| Value::Object(object(row))).collect()
    }
}

impl fmt::Display for Table {
    /// Aligns numbers to the right, and everything else to the left.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let header: Vec<String> =
            self.columns.iter().map(|name| name.to_uppercase().replace('_', "-")).collect();
        let cells: Vec<Vec<String>> = self.rows.iter().map(|row| row.iter().map(cell).collect()).collect();
        let width = |column: usize| {
            let lengths = cells.iter().map(|row| row[column].chars().count()).filter(|it| *it <= MAX_WIDTH);
            lengths.chain([header[column].chars().count()]).max().unwrap_or_default()
        };
        let widths: Vec<usize> = (0..header.len()).map(width).collect();
        let is_number = |column: usize| {
            let mut values = self.rows.iter().map(|row| &row[column]).filter(|value| !value.is_null());
            values.clone().next().is_some() && values.all(Value::is_number)
        };
        let numbers: Vec<bool> = (0..header.len()).map(is_number).collect();
        for row in [&header].into_iter().chain(&cells) {
            let mut line = String::new();
            for ((text, width), is_number) in row.iter().zip(&widths).zip(&numbers) {
                line += &if *is_number { format!("{text:>width$}  ") } else { format!("{text:width$}  ") };
            }
            writeln!(f, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// The text of a value. Clients choose many names, which must not control the terminal.
fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.replace(char::is_control, "?"),
        Value::Array(values) if values.is_empty() => "-".to_owned(),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_are_aligned() {
        let mut table = Table::new(&["topic", "log_end", "replicas"]);
        table.row([json!("orders"), json!(12), json!([1, 2, 3])]);
        table.row([json!("a\x1b[2J"), json!(3000), json!([])]);
        table.row([json!(""), Value::Null, json!(true)]);
        let expected =
            "TOPIC   LOG-END  REPLICAS\norders       12  1,2,3\na?[2J      3000  -\n-             -  yes\n";
        assert_eq!(table.to_string(), expected);
    }

    #[test]
    fn a_long_cell_is_whole_and_pads_no_other_row() {
        let (mut table, long) = (Table::new(&["group", "lag"]), "g".repeat(70_000));
        table.row([json!(long), json!(1)]);
        table.row([json!("short"), json!(2)]);
        assert_eq!(table.to_string(), format!("GROUP  LAG\n{long}    1\nshort    2\n"));
    }

    #[test]
    fn programs_get_the_values_themselves() {
        let mut table = Table::new(&["topic", "offset"]);
        assert_eq!(table.to_json(), json!([]));
        table.row([json!("orders"), Value::Null]);
        assert_eq!(table.to_json(), json!([{"topic": "orders", "offset": null}]));
    }
}
