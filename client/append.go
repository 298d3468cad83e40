package client

import (
	"context"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// AppendIf atomically writes records that share one key, provided that the condition [IfAbsent] or [IfVersion]
// holds for that key. It returns the version of the last record.
//
// This is the "expected version" check of event sourcing: read the key's history (see [FilterKey] and
// [Reader.Version]), make a decision, and append the resulting events. If another writer appended first,
// AppendIf fails with [status.ConditionFailed] and the error message contains the current version.
//
// Unlike the condition of [Cache.Put], this one counts the record of a delete and an expired record: IfAbsent fails while
// the key has any record, and IfVersion accepts the version of such a record.
//
// The topic must be a log with the key-index setting. The limits of [Client.Produce] apply.
func (c *Client) AppendIf(ctx context.Context, topic string, recs []record.Record, condition WriteOption) (version string, err error) {
	p := put{m: &quirev1.WriteKeyRequest{}}
	if condition != nil {
		condition(&p)
	}
	switch {
	case p.err != nil:
		return "", p.err
	case p.m.MessageId != nil:
		return "", invalid("option MessageID applies only to key writes: for records, use the header record.MessageID")
	case !p.m.IfAbsent && p.m.IfVersion == "", p.m.TtlUs > 0, p.m.Number != nil:
		return "", invalid("AppendIf requires the condition IfAbsent or IfVersion: use Produce for an unconditional write")
	}
	var resp quirev1.ProduceResponse
	err = c.write(ctx, topic, len(recs), func(as *batch.Producer) (call, error) {
		payload, err := encode(recs, as)
		if err != nil {
			return call{}, err
		}
		call := newCall(&quirev1.ProduceRequest{Topic: topic, IfAbsent: p.m.IfAbsent, IfVersion: p.m.IfVersion}, &resp,
			"appending to "+topic+"; the records may have been written")
		call.payload, call.traits.Feature, call.conditionFinal = payload, featureOfRecords(recs), true
		call.to.at = batchPosition(recs)
		return call, nil
	})
	c.reportAppend(topic, &resp, len(recs), true)
	return resp.Version, err
}
