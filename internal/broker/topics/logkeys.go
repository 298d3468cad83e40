package topics

import (
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/status"
)

// CheckLogKeyWrites returns an error if t is a log with a key index that cannot accept puts, deletes and other key
// operations. The topics behind Redis streams and Durable Streams never do, because such a record would corrupt a stream.
func CheckLogKeyWrites(t *catalog.Topic) error {
	switch {
	case !t.Settings.KeyIndex:
		return nil
	case t.HoldsRedisStreams(), t.Name.Topic == durablestream.Topic:
		return status.New(status.WrongTopicType,
			"cannot write the keys of topic %q, which holds streams: change them through their own protocol", t.Name.Short())
	}
	return nil
}
