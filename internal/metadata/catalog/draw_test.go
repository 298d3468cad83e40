package catalog

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

// onTopic returns an action that draws a command for a current topic or for a stale copy of one.
func (h *history) onTopic(draw func(*rapid.T, *Topic) Command) func(*rapid.T) {
	return func(t *rapid.T) {
		topics := slices.Collect(h.state.After(Name{}))
		for _, r := range h.read {
			topics = append(topics, r.topic)
		}
		if len(topics) == 0 {
			t.Skip("there is no topic yet")
		}
		h.propose(t, draw(t, rapid.SampledFrom(topics).Draw(t, "topic")))
	}
}

func (h *history) drawIdentity() ident.Incarnation {
	h.ids++
	return ident.Incarnation{0: 1, 15: h.ids}
}

func drawOwner(t *rapid.T) Owner {
	return rapid.SampledFrom([]Owner{process1, process2, process3}).Draw(t, "owner")
}

// drawSlots draws nil or a list of replica slots for writer, usually a valid one.
func drawSlots(t *rapid.T, writer ident.StoreID) []ident.StoreID {
	if rapid.Bool().Draw(t, "alone") {
		return nil
	}
	slots := []ident.StoreID{writer}
	if rapid.IntRange(0, 19).Draw(t, "without writer") == 0 {
		slots = nil
	}
	more := rapid.SampledFrom([]ident.StoreID{{}, store1, store2, identity(0xd3), identity(0xd4)})
	for range rapid.IntRange(0, 4).Draw(t, "more") {
		if store := more.Draw(t, "store"); store.IsZero() || !slices.Contains(slots, store) || store == store1 {
			slots = append(slots, store)
		}
	}
	return slots
}

// drawNode draws a PutNode, usually a valid one.
func (h *history) drawNode(t *rapid.T) Command {
	name := rapid.SampledFrom([]string{"n1", "n2", "n3", "a b"})
	c := PutNode{Node: Node{
		Store: drawOwner(t).Store, Process: h.drawIdentity(), Name: name.Draw(t, "name"), Joined: ident.Timestamp(len(h.made)),
	}}
	if rapid.Bool().Draw(t, "third") {
		c.Node.Store = identity(0xd3)
	}
	if n, ok := h.state.Node(c.Node.Store); ok {
		c.Before = n.Process
	}
	if n, ok := h.state.named(c.Node.Name); ok && rapid.Bool().Draw(t, "replaces") {
		c.Replaces = n.Store
	}
	if rapid.Bool().Draw(t, "zoned") {
		c.Node.Attrs = map[string]string{"zone": c.Node.Name, "b": "2", "a": "1"}
	}
	return c
}

// drawAccess draws a PutAccess, usually based on the latest token.
func (h *history) drawAccess(t *rapid.T) Command {
	_, before := h.state.Access()
	if rapid.IntRange(0, 9).Draw(t, "outdated") == 0 {
		before = identity(9)
	}
	name := rapid.SampledFrom([]string{"authority", "identity/a", "identity/b"}).Draw(t, "name")
	return PutAccess{Entry: Access{Name: name, Value: rapid.SampledFrom([][]byte{nil, {1}}).Draw(t, "value")}, Before: before, Token: h.drawIdentity()}
}

// drawRemove draws a RemoveNode, usually with the node's current process.
func (h *history) drawRemove(t *rapid.T) Command {
	c := RemoveNode{Store: drawOwner(t).Store, Process: identity(9), AcceptLoss: rapid.Bool().Draw(t, "accept loss")}
	if n, ok := h.state.Node(c.Store); ok && rapid.IntRange(0, 9).Draw(t, "process") > 0 {
		c.Process = n.Process
	}
	return c
}

func (h *history) drawCreate(t *rapid.T) Command {
	c := CreateTopic{
		ID:        h.drawIdentity(),
		Name:      Name{"default", rapid.SampledFrom([]string{"default", "default", "default", "none"}).Draw(t, "scope"), ""},
		Type:      rapid.SampledFrom([]TopicType{Log, Log, Cache, 0}).Draw(t, "type"),
		Settings:  drawSettings(t),
		Created:   ident.Timestamp(len(h.made)),
		Owner:     drawOwner(t),
		Deletions: h.state.Deletions(),
	}
	c.Replicas = drawSlots(t, c.Owner.Store)
	c.Name.Topic = rapid.SampledFrom([]string{"a", "b", "c", "d.e", "", "_quire"}).Draw(t, "name")
	return c
}

func (h *history) drawAlter(t *rapid.T, topic *Topic) Command {
	return AlterTopic{
		Topic: topic.ID, Version: topic.Version, Token: h.drawIdentity(), Settings: drawSettings(t),
	}
}

func (h *history) drawSession(_ *rapid.T, topic *Topic) Command {
	return OpenSession{Topic: topic.ID, Sessions: topic.Sessions}
}

// drawSeal draws a seal for r's open segment, usually a valid one.
func drawSeal(t *rapid.T, r *Range) Seal {
	records := rapid.Uint64Range(0, 100).Draw(t, "records")
	if records == 0 {
		return EmptySeal(*r.Open)
	}
	return Seal{
		End:      r.Open.Base + ident.Offset(records),
		Digest:   rapid.Uint64().Draw(t, "digest"),
		Users:    rapid.Uint64Range(0, records+records/20).Draw(t, "users"),
		Bytes:    rapid.Uint64().Draw(t, "bytes"),
		LastTime: r.LastTime + ident.Timestamp(rapid.Int64Range(-1, 10).Draw(t, "later")),
	}
}

// drawOpen draws an active range.
func drawOpen(t *rapid.T, topic *Topic) *Range {
	open := slices.DeleteFunc(slices.Clone(topic.Ranges), (*Range).Sealed)
	return rapid.SampledFrom(open).Draw(t, "range")
}

func (h *history) drawGrant(t *rapid.T, topic *Topic) Command {
	r := drawOpen(t, topic)
	owner := drawOwner(t)
	return Grant{
		Topic: topic.ID, Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID,
		Seal: drawSeal(t, r), Owner: owner, Replicas: drawSlots(t, owner.Store),
	}
}

func (h *history) drawRoll(t *rapid.T, topic *Topic) Command {
	r := drawOpen(t, topic)
	return Roll{
		Topic: topic.ID, Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: drawSeal(t, r),
		Replicas: drawSlots(t, r.Owner.Store),
	}
}

func (h *history) drawTrim(t *rapid.T, topic *Topic) Command {
	r := rapid.SampledFrom(topic.Ranges).Draw(t, "range")
	c := Trim{Topic: topic.ID, TopicVersion: topic.Version, Range: r.ID, Through: 1}
	if n := len(r.Segments); n > 0 {
		c.Through = r.Segments[rapid.IntRange(0, n-1).Draw(t, "through")].ID
	} else if r.Open != nil {
		c.Through = r.Open.ID
	}
	return c
}

func (h *history) drawAssign(t *rapid.T, topic *Topic) Command {
	r := rapid.SampledFrom(topic.Ranges).Draw(t, "range")
	c := AssignReplicas{Topic: topic.ID, Range: r.ID, Segment: 1, Before: drawSlots(t, drawOwner(t).Store)}
	if n := len(r.Segments); n > 0 {
		g := r.Segments[rapid.IntRange(0, n-1).Draw(t, "segment")]
		c.Segment, c.Before = g.ID, g.Replicas
	}
	c.After = drawSlots(t, drawOwner(t).Store)
	return c
}

func drawEnding(t *rapid.T, r *Range) Ending {
	return Ending{Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: drawSeal(t, r)}
}

// drawSplit draws a split at a multiple of an eighth of the keyspace, which may lie outside the range.
func (h *history) drawSplit(t *rapid.T, topic *Topic) Command {
	at := ident.Position(rapid.Uint64Range(0, 7).Draw(t, "eighth")) << 61
	r := drawOpen(t, topic)
	return Split{
		Topic: topic.ID, Ending: drawEnding(t, r), At: at,
		Below: drawSlots(t, r.Owner.Store), Above: drawSlots(t, r.Owner.Store),
		ByLoad: rapid.Bool().Draw(t, "by load"),
	}
}

// drawMerge draws a merge of a range with its upper neighbour, or occasionally with an arbitrary range.
func (h *history) drawMerge(t *rapid.T, topic *Topic) Command {
	left, right := drawOpen(t, topic), drawOpen(t, topic)
	if next := topic.Route(left.KeyRange.Last + 1); rapid.IntRange(0, 9).Draw(t, "neighbour") > 0 && next != nil {
		right = next
	}
	return Merge{
		Topic: topic.ID, Left: drawEnding(t, left), Right: drawEnding(t, right), Replicas: drawSlots(t, left.Owner.Store),
	}
}

// drawConfirm draws a confirmation of retired segments, and occasionally of others.
func (h *history) drawConfirm(t *rapid.T) Command {
	var c ConfirmRetired
	waiting := h.state.RetiredOn(drawOwner(t).Store)
	for range rapid.IntRange(0, 3).Draw(t, "confirmed") {
		pick := rapid.Uint64Range(0, 50).Draw(t, "segment")
		r := Retired{
			Segment: ident.SegmentID(pick), Topic: ident.TopicID{0: 1, 15: byte(pick % 4)}, Store: store1,
		}
		if len(waiting) > 0 && pick > 5 {
			r = waiting[int(pick)%len(waiting)]
		}
		c.Retired = append(c.Retired, r)
	}
	return c
}
