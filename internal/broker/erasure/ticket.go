package erasure

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// ticket identifies a client's request across its retries, which must not erase newer records. The catalog recognizes a retry by its token
// while the erasure is unfinished, and rejects it by Last afterwards.
type ticket struct {
	Topic ident.TopicID
	Nonce ident.Incarnation
	Last  uint64
}

func newTicket(t *catalog.Topic) ticket { return ticket{t.ID, ident.NewIncarnation(), t.LastErasure()} }

func (k ticket) String() string {
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint64(append(k.Topic[:], k.Nonce[:]...), k.Last))
}

func parseTicket(text string, t *catalog.Topic) (k ticket, err error) {
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		_, err = binary.Decode(raw, binary.BigEndian, &k)
	}
	if err != nil || k.Topic != t.ID || k.Last > t.LastErasure() {
		return k, status.New(status.InvalidArgument, "the ticket was not issued for topic %q: get one from its list of erasures", t.Name.Short())
	}
	return k, nil
}

// token returns the idempotency token. It depends on the keys, so that a reused ticket never drops a request for other keys.
func (k ticket) token(keys []catalog.KeyDigest) ident.Incarnation {
	h := sha256.New()
	h.Write(k.Nonce[:])
	for i := range keys {
		h.Write(keys[i][:])
	}
	return ident.Incarnation(h.Sum(nil))
}
