//! OPT records in unusual and invalid queries.

use super::*;

fn opt(options: &[u8]) -> Vec<u8> {
    [
        &[
            0,
            0,
            41,
            4,
            208,
            0,
            0,
            0,
            0,
            0,
            options.len().try_into().unwrap(),
        ],
        options,
    ]
    .concat()
}

fn ask(query: &Message, additionals: &[Vec<u8>]) -> Message {
    let mut packet = [query.to_vec().unwrap(), additionals.concat()].concat();
    packet[11] = additionals.len().try_into().unwrap();
    let response = responder(&options(), hosts()).handle(&packet, Transport::Udp, Verdict::Respond);
    Message::from_vec(&response.unwrap()).unwrap()
}

#[test]
fn options_are_skipped() {
    let subnet_of_family_0 = [0, 8, 0, 4, 0, 0, 0, 0];
    let subnet_without_address = [0, 8, 0, 4, 0, 1, 24, 0];
    let unknown = [250, 0, 0, 4, 1, 2, 3, 4];
    for option in [subnet_of_family_0, subnet_without_address, unknown] {
        let response = ask(&question("dual.g.test", RecordType::A), &[opt(&option)]);
        assert_eq!(summary(&response), "192.0.2.1", "{option:?}");
        assert!(response.edns.is_some());
    }
}

#[test]
fn error_has_an_opt_record_only_if_the_query_has_one() {
    let mut update = question("www.g.test", RecordType::A);
    update.metadata.op_code = OpCode::Update;
    let mut two = question("www.g.test", RecordType::A);
    two.add_query(two.queries[0].clone());
    let none = Message::new(1, MessageType::Query, OpCode::Query);

    for (query, expected) in [(update, "NotImp"), (two, "FormErr"), (none, "FormErr")] {
        for additionals in [Vec::new(), vec![opt(&[])]] {
            let response = ask(&query, &additionals);
            assert_eq!(summary(&response), expected);
            assert_eq!(response.edns.is_none(), additionals.is_empty(), "{query}");
        }
    }
}

#[test]
fn invalid_opt_record_gets_formerr_with_the_question_and_an_opt_record() {
    let query = question("www.g.test", RecordType::A);
    let repeated = vec![opt(&[]), opt(&[])];
    let with_name = vec![[vec![1, b'a'], opt(&[])].concat()];
    let incomplete = vec![opt(&[0; 4])[..12].to_vec()];

    for additionals in [repeated, with_name, incomplete] {
        let response = ask(&query, &additionals);
        assert_eq!(summary(&response), "FormErr");
        assert!(
            response.edns.is_some() && response.queries == query.queries,
            "{response}"
        );
    }
}
