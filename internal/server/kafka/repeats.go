package kafka

import (
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"
)

var errRepeated = newError(kerr.InvalidRequest, "the request names this topic more than once")

// topicKey is a topic as a request names it: by its name, its ID or both.
type topicKey struct {
	name string
	id   [16]byte
}

// distinct yields one element of a request for each key, and errRepeated with it if there are several. Clients match the
// elements of a response by name, so a second result would replace the first, and hide that it has taken effect.
func distinct[T any, K comparable](elements []T, key func(*T) K) iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		counts := make(map[K]int, len(elements))
		for i := range elements {
			counts[key(&elements[i])]++
		}
		for i := range elements {
			e := &elements[i]
			var err error
			switch counts[key(e)] {
			case 0:
				continue
			case 1:
			default:
				err, counts[key(e)] = errRepeated, 0
			}
			if !yield(e, err) {
				return
			}
		}
	}
}
