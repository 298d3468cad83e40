package redis

import (
	"bytes"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Prefix maps the keys that start with Text to Topic, where they are stored without the prefix. The keys of a
// cache topic are strings, and the keys of a log with a key index are streams.
type Prefix struct{ Text, Topic string }

// keyLocation identifies where a Redis key is stored.
type keyLocation struct {
	// strings and streams are the topics that hold the key if it has that type. One of them may be empty, which
	// means that the key cannot have that type.
	strings, streams string
	key              []byte
}

// locate returns the topics of a key, and the key with any configured prefix removed.
func (s *database) locate(key []byte) keyLocation {
	for _, p := range s.prefixes {
		rest, ok := bytes.CutPrefix(key, []byte(p.Text))
		if !ok {
			continue
		}
		t, err := s.broker.Lookup(p.Topic)
		switch {
		case err != nil:
			return keyLocation{p.Topic, p.Topic, rest} // the operation on the key reports the error
		case t.Info().Type == catalog.Log:
			return keyLocation{"", p.Topic, rest}
		}
		return keyLocation{p.Topic, "", rest}
	}
	return keyLocation{s.stringTopic, s.streamTopic, key}
}
