import pytest

from quire import QuireError


def test_group_reads_smaller_batches_when_a_transaction_is_too_large(client, topic):
    sums = f"{topic.name}-sums"
    client.create(sums, "counter")
    for value in "abcd":
        topic.append(value)
    seen, fenced = "", []
    records = topic.group("g", on_fenced=fenced.append).records()
    for record in records:
        seen += record.text
        for _ in range(2501):
            record.tx.add(sums, "n")
        if fenced and record.text == "d":
            records.stop()
    assert (seen, len(fenced)) == ("abcdabcd", 1)
    assert client.counter(sums).get("n") == 4 * 2501


def test_group_raises_if_the_effects_of_one_record_are_too_large(topic):
    topic.append("a")
    records = iter(topic.group("g"))
    next(records).tx.append(topic.name, "x" * (9 << 20))
    with pytest.raises(QuireError, match="the transaction's request has") as raised:
        next(records)
    assert (raised.value.code, raised.value.unknown) == ("batch_too_large", False)
    assert topic.group("g").describe()["lag_records"] == 1
