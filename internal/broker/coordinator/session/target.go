package session

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Target identifies the group or queue that a request addresses.
type Target struct {
	Kind        directory.Kind
	Topic, Name string
	// Creates is true if the request creates a missing group or queue. Start is the initial position of a new
	// group.
	Creates bool
	Start   logreader.Start
	// Missing is true if a reset, or its preview, found that the group or queue does not exist yet.
	Missing bool
	// Key identifies the group or queue. Store is the state store that holds its state, and StoreNumber is that store's
	// number. The router sets both from a cached hint, which may be stale. A session corrects them when it
	// loads the state.
	Key         []byte
	Store       *statestore.Store
	StoreNumber int
	// Hinted is false if there was no hint, so that Store is the directory by default.
	Hinted bool
	// Part is the queue shard that the request is for. It is zero if the sender believes that the queue is not
	// sharded.
	Part rq.Part
}

// sessionID identifies a group, queue or queue shard that this broker has loaded.
type sessionID struct {
	key  string
	part int
}

func (s *Target) id() sessionID { return sessionID{string(s.Key), s.Part.Number} }

// KafkaTarget returns the target for a tenant's Kafka group. Its Topic serves only to select the storage quota.
func KafkaTarget(tenant, name string) Target {
	return Target{
		Kind: directory.KafkaGroup, Topic: statestore.KafkaGroupsOf(tenant).Short(), Name: name,
		Key: append(statestore.KafkaGroupPrefix(tenant), name...),
	}
}

// TargetOf returns the group or queue with the given key. It returns false if the topic does not exist.
func (t *Table) TargetOf(key []byte) (to Target, ok bool) {
	to = Target{Kind: directory.Kind(key[0]), Name: string(key[directory.PrefixSize:]), Key: key}
	to.Topic, ok = t.b.TopicName(ident.TopicID(key[1:]))
	return to, ok
}
