package wire

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Limits of a transaction.
const (
	// MaxTxBytes limits the sum of EffectSize over the effects.
	MaxTxBytes   = 4 << 20
	MaxTxEffects = 10_000
	MaxTxTopics  = 100
)

// The payload of a CommitRequest frame is an encoded CommitRequest with only these fields. They are not in the
// frame's message, because a broker reserves memory only for payloads.
const (
	targetsField protowire.Number = 6
	effectsField protowire.Number = 7
)

// headersField is the protobuf field number of Effect.headers.
const headersField protowire.Number = 10

// maxTargetBytes limits the size of an encoded Target. It is large enough for the longest valid topic name.
const maxTargetBytes = 1 << 10

// EffectSize returns the number of bytes that AppendEffect appends.
func EffectSize(e *quirev1.Effect) int { return 1 + protowire.SizeBytes(e.SizeVT()) }

// AppendEffect appends an effect to the payload of a CommitRequest.
func AppendEffect(payload []byte, e *quirev1.Effect) []byte {
	size := e.SizeVT()
	payload = protowire.AppendVarint(protowire.AppendTag(payload, effectsField, protowire.BytesType), uint64(size))
	payload = append(payload, make([]byte, size)...)
	_, _ = e.MarshalToSizedBufferVT(payload[len(payload)-size:]) // an Effect has no field that can fail
	return payload
}

// AppendTarget appends a target to the payload of a CommitRequest.
func AppendTarget(payload []byte, topic string) []byte {
	target, _ := (&quirev1.Target{Topic: topic}).MarshalVT() // a Target has no field that can fail
	return protowire.AppendBytes(protowire.AppendTag(payload, targetsField, protowire.BytesType), target)
}

// CheckTxSize returns an error if a transaction exceeds a limit.
func CheckTxSize(bytes, effects, topics int) error {
	const remedy = "split it into smaller transactions"
	switch {
	case effects > MaxTxEffects:
		return status.New(status.BatchTooLarge, "transaction has %d effects, maximum is %d: %s", effects, MaxTxEffects, remedy)
	case topics > MaxTxTopics:
		return status.New(status.BatchTooLarge, "transaction writes to %d topics, maximum is %d: %s", topics, MaxTxTopics, remedy)
	case bytes > MaxTxBytes:
		return status.New(status.BatchTooLarge, "transaction has %d bytes of effects, maximum is %d: %s", bytes, MaxTxBytes, remedy)
	}
	return nil
}

// DecodeEffects appends the targets and effects in a payload to those of req. It checks the limits before it
// decodes anything, because an empty effect takes two bytes in the payload and a hundred times that in memory.
// For the same reason it first calls reserve with the approximate size of the decoded structs, and stops if that fails.
func DecodeEffects(req *quirev1.CommitRequest, payload []byte, reserve func(bytes int) error) error {
	const effectStructBytes, headerStructBytes = 256, 96
	var bytes, effects, topics, structs int
	for rest := payload; len(rest) > 0; {
		number, value, n := consumeMessageField(rest)
		switch {
		case n > 0 && number == targetsField && n <= maxTargetBytes:
			topics++
		case n > 0 && number == targetsField:
			return status.New(status.InvalidName, "target %d has %d bytes, which is too long for a topic name", topics, len(value))
		case n > 0 && number == effectsField:
			headers := countFields(value, headersField)
			if headers > record.MaxHeaders {
				return status.New(status.RecordTooLarge, "effect %d has %d headers, maximum is %d", effects+1, headers, record.MaxHeaders)
			}
			bytes, effects, structs = bytes+n, effects+1, structs+effectStructBytes+headers*headerStructBytes
		default:
			return status.New(status.InvalidArgument,
				"byte %d of the transaction's payload is not the start of a target or an effect", len(payload)-len(rest))
		}
		rest = rest[n:]
	}
	if err := CheckTxSize(bytes, effects, topics); err != nil {
		return err
	}
	if err := reserve(structs); err != nil {
		return err
	}
	if err := req.UnmarshalVT(payload); err != nil {
		return status.New(status.InvalidArgument, "cannot decode the transaction's effects: %w", err)
	}
	return nil
}

// consumeMessageField parses the length-delimited field at the start of b. n is its size, or 0 if there is none.
func consumeMessageField(b []byte) (number protowire.Number, value []byte, n int) {
	number, typ, tag := protowire.ConsumeTag(b)
	if tag < 0 || typ != protowire.BytesType {
		return 0, nil, 0
	}
	if value, n = protowire.ConsumeBytes(b[tag:]); n < 0 {
		return 0, nil, 0
	}
	return number, value, tag + n
}

// countFields returns how often a field occurs in an encoded message. If it reaches a malformed field, it adds the
// maximum number of fields that the remaining bytes could hold, because the generated decoder accepts some input that
// protowire rejects.
func countFields(message []byte, field protowire.Number) (count int) {
	for len(message) > 0 {
		number, _, n := protowire.ConsumeField(message)
		if n < 0 {
			return count + len(message)/2
		}
		if number == field {
			count++
		}
		message = message[n:]
	}
	return count
}

// SetRecord makes e an effect that appends rec. The effect aliases the slices of rec.
func SetRecord(e *quirev1.Effect, rec *record.Record) {
	e.Kind, e.Key, e.Value, e.Deleted = quirev1.Effect_KIND_APPEND, rec.Key, rec.Value, rec.Deleted && len(rec.Value) == 0
	e.TimeUs, e.NotBeforeUs, e.ExpiresUs = optionalMicros(rec.Time), optionalMicros(rec.NotBefore), optionalMicros(rec.Expires)
	for _, h := range rec.Headers {
		e.Headers = append(e.Headers, &quirev1.Header{Key: h.Key, Value: h.Value})
	}
}

// optionalMicros converts t to Unix microseconds, or returns nil if t is zero. A time that would overflow is clamped to
// a value that is still out of range, so that validation rejects it.
func optionalMicros(t time.Time) *int64 {
	if t.IsZero() {
		return nil
	}
	const maxSeconds = 1 << 42
	us := min(max(t.Unix(), -maxSeconds), maxSeconds)*1e6 + int64(t.Nanosecond()/1e3)
	return &us
}
