package redis

import (
	"bytes"

	"github.com/quirelog/quire/internal/catalog"
)

// Prefix says that keys which begin alike are those of a topic, without what they begin with: a cache has strings, a log
// with a key index has streams.
type Prefix struct{ Text, Topic string }

// home is where a key is.
type home struct {
	// strings and streams are the topics that may have it. At most one is empty: there is nothing of that type.
	strings, streams string
	key              []byte
}

// home finds the topics of a key.
func (s *database) home(key []byte) home {
	for _, p := range s.prefixes {
		rest, ok := bytes.CutPrefix(key, []byte(p.Text))
		if !ok {
			continue
		}
		t, err := s.broker.Lookup(p.Topic)
		switch {
		case err != nil:
			return home{p.Topic, p.Topic, rest} // whoever asks for it is told why
		case t.Info().Type == catalog.Log:
			return home{"", p.Topic, rest}
		}
		return home{p.Topic, "", rest}
	}
	return home{s.stringTopic, s.streamTopic, key}
}
