package directory

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/status"
)

// Kind is the first byte of a state key, which is followed by the topic's ID and a name.
type Kind byte

// The kinds of state.
const (
	Group Kind = statestore.GroupKind
	Queue Kind = statestore.QueueKind
	// KafkaGroup belongs to a tenant, so its keys have no topic's ID; see statestore.KafkaGroupPrefix.
	KafkaGroup Kind = statestore.KafkaGroupKind
)

// nouns holds the word for each kind that belongs to a topic, as used in messages and on the command line.
var nouns = map[Kind]string{Group: "group", Queue: "queue"}

// Kinds returns the kinds that belong to a topic, in the order of their keys.
func Kinds() []Kind { return slices.Sorted(maps.Keys(nouns)) }

// String returns the noun for the kind.
func (k Kind) String() string { return cmp.Or(nouns[k], "Kafka group") }

// PrefixSize is the size of a state key without its name.
const PrefixSize = 1 + len(ident.TopicID{})

// IsKey reports whether b has the form of the state key of a topic's group or queue.
func IsKey(b []byte) bool { return len(b) > PrefixSize && nouns[Kind(b[0])] != "" }

// PrefixOf returns the common prefix of the state keys of a topic's groups or queues.
func PrefixOf(k Kind, topic ident.TopicID) []byte { return statestore.StatePrefix(byte(k), topic) }

// ExplainCorrupt converts an error from decoding the state with the given key into one that names the way out.
func (d *Directory) ExplainCorrupt(key []byte, err error) error {
	if err == nil {
		return nil
	}
	noun, id := Kind(key[0]), ident.TopicID(key[1:])
	topic, _ := d.b.TopicName(id)
	name := key[1+len(id):]
	return status.New(status.DataCorrupt, "%s %q of topic %q is beyond repair (%w): delete it with `quire %s delete %s %s`, "+
		"which keeps the topic's records, but loses the position and any dead letters", noun, name, topic, err, noun, topic, name)
}

// TopicIsGone reports whether the topic of a stored key was deleted, even if the catalog has dropped its tombstone.
func (d *Directory) TopicIsGone(key []byte) (bool, error) {
	id := ident.TopicID(key[1:])
	if d.b.Deleted(id) {
		return true, nil
	}
	if _, exists := d.b.TopicName(id); exists {
		return false, nil
	}
	if err := d.b.SyncCatalog(d.env.Ctx); err != nil { // the topic may be new
		return false, err
	}
	_, exists := d.b.TopicName(id)
	return !exists, nil
}
