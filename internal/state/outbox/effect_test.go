package outbox

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

var (
	events = Target{"events", ident.TopicID{1}}
	stock  = Target{"stock", ident.TopicID{2}}
	sold   = Target{"sold", ident.TopicID{3}}
)

func appendTo(t Target, value string) Effect {
	return Effect{Kind: Append, Topic: t, Value: []byte(value)}
}

func put(key, value string) Effect {
	return Effect{Kind: Put, Topic: stock, Key: []byte(key), Value: []byte(value)}
}

func add(key string, delta int64) Effect {
	return Effect{Kind: Add, Topic: sold, Key: []byte(key), Delta: delta}
}

func ifAbsent(e Effect) Effect {
	e.IfAbsent = true
	return e
}

func version(epoch ident.Epoch, offset ident.Offset) keyindex.Version {
	return keyindex.Version{Epoch: epoch, Offset: offset}
}

func TestCheckRejectsInvalidTransactions(t *testing.T) {
	with := func(e Effect, change func(*Effect)) []Effect {
		change(&e)
		return []Effect{put("other", "v"), e}
	}
	var topics []Effect
	for i := range MaxTopics + 1 {
		topics = append(topics, appendTo(Target{Name: strconv.Itoa(i)}, ""))
	}
	many := slices.Repeat([]Effect{add("k", 1)}, MaxEffects+1)
	largest := appendTo(events, strings.Repeat("x", MaxBytes))
	event := appendTo(events, "v")
	for _, c := range []struct {
		effects []Effect
		code    status.Code
		message string
	}{
		{nil, "", ""},
		{many[1:], "", ""},
		{topics[1:], "", ""},
		{[]Effect{largest}, "", ""},
		{[]Effect{ifAbsent(put("k", "1")), put("k", "2"), put("", "")}, "", ""},
		{many, status.BatchTooLarge, "at most 10000 effects, got 10001"},
		{topics, status.BatchTooLarge, "at most 100 topics, got 101"},
		{[]Effect{largest, add("k", 1)}, status.BatchTooLarge, "got 4194305"},
		{[]Effect{ifAbsent(put("a", "")), ifAbsent(put("b", ""))}, status.NotAtomic, "effects 1 and 2"},
		{[]Effect{put("k", "1"), ifAbsent(put("k", "2"))}, status.InvalidArgument, "effect 1 writes before it"},
		{[]Effect{ifAbsent(add("k", 1))}, status.InvalidArgument, "cannot be conditional"},
		{[]Effect{ifAbsent(event)}, status.InvalidArgument, "key is missing"},
		{with(event, func(e *Effect) { e.Kind = 0 }), status.InvalidArgument, "effect 2 (kind 0)"},
		{with(event, func(e *Effect) { e.Topic = Target{} }), status.InvalidArgument, "topic is missing"},
		{with(event, func(e *Effect) { e.Kind = Put }), status.InvalidArgument, "effect 2 (put): the key is missing"},
		{with(event, func(e *Effect) { e.Key = make([]byte, record.MaxKey+1) }), status.RecordTooLarge, "got 4097"},
		{with(event, func(e *Effect) { e.Key, e.Tombstone = []byte("k"), true }), status.InvalidArgument, "can have a value"},
		{with(event, func(e *Effect) { e.Expiry.TTL = 1 }), status.InvalidArgument, "set or keep a TTL"},
		{with(event, func(e *Effect) { e.Time = lastTime + 1 }), status.InvalidArgument, "years 0 to 9999"},
		{with(event, func(e *Effect) { e.Headers = make([]record.Header, 65) }), status.RecordTooLarge, "got 65"},
		{with(event, func(e *Effect) { e.Headers = []record.Header{{Key: "\xff"}} }), status.InvalidArgument, "UTF-8"},
		{with(put("k", ""), func(e *Effect) { e.Expiry.TTL = -1 }), status.InvalidArgument, "negative"},
		{with(put("k", ""), func(e *Effect) { e.Delta = 1 }), status.InvalidArgument, "only an add"},
		{with(put("k", ""), func(e *Effect) { e.NotBefore = 1 }), status.InvalidArgument, "only an append"},
		{with(put("k", ""), func(e *Effect) { e.IfVersion = "?" }), status.InvalidArgument, "version"},
	} {
		err := Check(c.effects)
		if status.CodeOf(err) != c.code || err != nil && !strings.Contains(err.Error(), c.message) {
			t.Errorf("Check = %v with code %q, want %q with code %q", err, status.CodeOf(err), c.message, c.code)
		}
	}
}
