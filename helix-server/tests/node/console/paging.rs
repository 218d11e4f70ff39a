//! Pages of messages follow each other without a gap or a repetition, in both directions.

use serde_json::{Value, json};

use super::{CHANGES, answered, ask, ready};
use crate::support::node::{Node, until};

const MESSAGES: usize = 60;

/// The values of all pages, in the order of reading, and the last page.
async fn all_pages(node: &Node, mut question: Value, edge: &str) -> (Vec<usize>, Value) {
    let mut values = Vec::new();
    loop {
        let page = answered(node, "messages", question.clone()).await;
        let texts =
            page["messages"].as_array().unwrap().iter().map(|it| it["value"]["text"].as_str().unwrap());
        let mut more: Vec<usize> = texts.map(|text| text.parse().unwrap()).collect();
        if edge == "before" {
            more.reverse();
        }
        values.extend(more);
        if page["is_end"] == true {
            return (values, page);
        }
        question[edge] = page[edge].clone();
    }
}

#[tokio::test]
async fn pages_of_uneven_partitions_hold_each_message_once() {
    let node = Node::alone(&[CHANGES]);
    ready(&node).await;
    answered(&node, "create-topic", json!({ "topic": "t", "partitions": 4 })).await;
    for number in 0..MESSAGES {
        // Later messages never have a lower partition, which decides between equal times.
        let partition = [3, 50, 51].iter().filter(|first| number >= **first).count();
        let message = json!({ "topic": "t", "partition": partition, "value": number.to_string() });
        until("a leader", async || {
            (ask(&node, "produce", message.clone()).await.status == 200).then_some(())
        })
        .await;
    }
    for search in ["", "5"] {
        let mut expected: Vec<usize> =
            (0..MESSAGES).filter(|number| number.to_string().contains(search)).collect();
        let mut question = json!({ "topic": "t", "limit": 7, "search": search });
        let (mut backwards, oldest) = all_pages(&node, question.clone(), "before").await;
        backwards.reverse();
        assert_eq!((&backwards, &oldest["older"]), (&expected, &json!(0)), "{search}");

        question["positions"] = oldest["positions"].clone();
        expected.drain(..oldest["messages"].as_array().unwrap().len());
        assert_eq!(all_pages(&node, question, "positions").await.0, expected, "{search}");
    }
    node.end().await;
}
