package wire

import "github.com/quirelog/quire/internal/format/wire/quirev1"

// MaxRouteSpans is the maximum number of spans of key hashes in a Route.
const MaxRouteSpans = 1024

// Subject identifies the requests that one Route applies to.
type Subject struct {
	Kind quirev1.Route_Kind
	// Topic is the name that the client used. Name is the name of a queue or group.
	Topic, Name string
}

// SubjectOf returns the subject of a request. ok is false if the request should stay on the client's main connection, because it
// is rare or any node serves it equally well.
func SubjectOf(m Message) (s Subject, ok bool) {
	switch m := m.(type) {
	case *quirev1.ProduceRequest:
		return LeaderOf(m.Topic), true
	case *quirev1.WriteKeyRequest:
		return LeaderOf(m.Topic), true
	case *quirev1.ReadKeyRequest:
		return LeaderOf(m.Topic), m.By != quirev1.ReadBy_READ_BY_ANY
	case *quirev1.FetchRequest:
		return Subject{Kind: quirev1.Route_KIND_REPLICA, Topic: m.Topic}, true
	case *quirev1.ClaimRequest:
		return QueueOf(m.Topic, m.Queue), true
	case *quirev1.SettleRequest:
		return QueueOf(m.Topic, m.Queue), true
	case *quirev1.SyncGroupRequest:
		return GroupOf(m.Topic, m.Group), true
	case *quirev1.CommitRequest:
		if m.Member != nil {
			return GroupOf(m.Topic, m.Member.Group), true
		}
		return QueueOf(m.Topic, m.Queue), m.Queue != ""
	}
	return Subject{}, false
}

// LeaderOf returns the subject of a topic's appends and key operations.
func LeaderOf(topic string) Subject { return Subject{Kind: quirev1.Route_KIND_LEADER, Topic: topic} }

// QueueOf returns the subject of the requests of a queue's workers.
func QueueOf(topic, queue string) Subject { return Subject{quirev1.Route_KIND_QUEUE, topic, queue} }

// GroupOf returns the subject of the requests of a group's members.
func GroupOf(topic, group string) Subject { return Subject{quirev1.Route_KIND_GROUP, topic, group} }
