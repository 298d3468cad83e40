package txn

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Draft is the outbox entry of a transaction that has not been stored yet.
type Draft struct {
	// Digest is a hash of the effects and the input, by which a retry is recognized (T13).
	Digest uint64
	// invalid is the reason why the effects cannot be applied, or nil. It is reported only if the request is not a
	// retry, because a target may have been deleted or altered since the first attempt.
	invalid error
	entry   outbox.Entry
	// key and value are the entry's stored form; see Seal.
	key   string
	value []byte
}

// NewDraft builds an outbox entry from a request's effects, and resolves their target topics. identity uniquely
// identifies the transaction's input, such as its receipts, and is included in the digest.
func (rs *Relays) NewDraft(ctx context.Context, m *quirev1.CommitRequest, identity []byte) (*Draft, error) {
	d := &Draft{entry: outbox.Entry{Input: identity, Effects: make([]outbox.Effect, len(m.Effects))}}
	for i, e := range m.Effects {
		if int(e.GetTarget()) >= len(m.Targets) {
			return nil, status.New(status.InvalidArgument, "effect %d refers to target number %d, but the transaction lists only %d target topics", i+1, e.GetTarget()+1, len(m.Targets))
		}
		d.entry.Effects[i] = effectOf(e, m.Targets[e.Target].GetTopic())
		if err := checkTimes(e); err != nil {
			return nil, outbox.EffectError(i, &d.entry.Effects[i], err)
		}
	}
	if err := outbox.Check(d.entry.Effects); err != nil {
		return nil, err
	}
	d.Digest = xxh3.Hash(d.entry.Encode())
	if d.invalid = rs.b.BindEffects(d.entry.Effects); d.invalid != nil {
		return d, nil
	}
	for i, e := range m.Effects {
		// Effects on a deleted topic are dropped, so a stale catalog must not resolve the name to the old topic's ID.
		if seen, bound := m.Targets[e.Target].Id, &d.entry.Effects[i].Topic; len(seen) > 0 && !bytes.Equal(seen, bound.ID[:]) {
			d.invalid = status.New(status.Unavailable, "topic %q was deleted and created again while the request was in progress", bound.Name)
			return d, nil
		}
	}
	d.invalid = rs.b.CheckNewKeys(ctx, d.entry.Effects)
	return d, nil
}

func effectOf(e *quirev1.Effect, topic string) outbox.Effect {
	out := outbox.Effect{
		Kind: effectKinds[e.Kind], Topic: outbox.Target{Name: topic}, Key: e.Key, Value: e.Value, Delta: e.Delta,
		Expiry: keyindex.Expiry{
			TTL: keyindex.TTL(min(e.TtlUs, uint64(keyindex.MaxDurationTTL))), Keep: e.KeepTtl, At: ident.Timestamp(e.GetExpiresUs()),
		},
		Condition: keyindex.Condition{IfAbsent: e.IfAbsent, IfVersion: e.IfVersion}, Tombstone: e.Deleted,
		Time: ident.Timestamp(e.GetTimeUs()), NotBefore: ident.Timestamp(e.GetNotBeforeUs()),
	}
	for _, h := range e.Headers {
		out.Headers = append(out.Headers, record.Header{Key: h.GetKey(), Value: h.GetValue()})
	}
	return out
}

// checkTimes returns an error if a time of an appended record cannot be stored.
func checkTimes(e *quirev1.Effect) error {
	for _, us := range []*int64{e.TimeUs, e.NotBeforeUs, e.ExpiresUs} {
		if us == nil {
			continue
		}
		if at := time.UnixMicro(*us).UTC(); at.Year() < 0 || at.Year() > 9999 {
			return status.New(status.InvalidArgument, "a time must be between the years 0 and 9999, got %v", at)
		}
	}
	if e.TimeUs != nil && *e.TimeUs == 0 || e.ExpiresUs != nil && *e.ExpiresUs == 0 {
		return status.New(status.InvalidArgument, "in a transaction, a record's time and expiry must not be exactly 1970-01-01T00:00:00Z")
	}
	return nil
}

var effectKinds = map[quirev1.Effect_Kind]outbox.Kind{
	quirev1.Effect_KIND_APPEND: outbox.Append, quirev1.Effect_KIND_PUT: outbox.Put,
	quirev1.Effect_KIND_DELETE: outbox.Delete, quirev1.Effect_KIND_ADD: outbox.Add,
}

// Seal sets the outbox entry's reader (the state key of its group or queue) and input, and computes d.key and d.value.
// The stored input is the digest followed by the given bytes; see SplitInput. The key has a random suffix, so that a
// delayed deletion of one entry cannot remove another.
func (d *Draft) Seal(reader, input []byte) error {
	if d.invalid != nil {
		return nil // the entry is never stored
	}
	if len(input) > outbox.MaxInputBytes/2 {
		return status.New(status.BatchTooLarge, "the cursor of a transaction must have at most %d bytes, got %d", outbox.MaxInputBytes/2, len(input))
	}
	var unique [12]byte
	_, _ = rand.Read(unique[:]) // never fails
	d.entry.Reader, d.entry.Input = string(reader), append(binary.LittleEndian.AppendUint64(nil, d.Digest), input...)
	d.key, d.value = string(append(statestore.EntryPrefix(reader), unique[:]...)), d.entry.Encode()
	// The relay keeps the entry after the request has returned, so it must not refer to the request's memory.
	owned, err := outbox.DecodeEntry(d.value)
	if err == nil {
		d.entry = *owned
	}
	return err
}

// SplitInput returns the digest of a stored transaction, and the description of its input.
func SplitInput(e *outbox.Entry) (digest uint64, input []byte) {
	if len(e.Input) < 8 {
		return 0, nil
	}
	return binary.LittleEndian.Uint64(e.Input), e.Input[8:]
}

// checkInput returns an error unless a transaction has exactly one kind of input.
func checkInput(m *quirev1.CommitRequest) error {
	inputs := 0
	for _, has := range []bool{m.Queue != "" || len(m.Receipts) > 0, m.Member != nil, len(m.MessageId) > 0} {
		if has {
			inputs++
		}
	}
	if len(m.Receipts) > 0 && m.Queue == "" {
		return status.New(status.InvalidArgument, "a transaction with receipts must name their queue")
	}
	if inputs != 1 {
		return status.New(status.InvalidArgument, "a transaction must have exactly one of receipts, a group member and a message ID")
	}
	return nil
}
