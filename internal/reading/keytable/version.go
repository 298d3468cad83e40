package keytable

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"

	"github.com/quirelog/quire/internal/ident"
)

// String gives a version as users see it: opaque, one for each, and safe in a URL. That of
// no version is empty.
func (v Version) String() string {
	if v.Epoch == 0 {
		return ""
	}
	var text [maxVersionText]byte
	return string(v.appendText(text[:0]))
}

// maxVersionText bounds what String gives.
const maxVersionText = 28

func (v Version) appendText(text []byte) []byte {
	var b [2 * binary.MaxVarintLen64]byte
	n := binary.PutUvarint(b[:], uint64(v.Epoch))
	n += binary.PutUvarint(b[n:], uint64(v.Offset))
	return base64.RawURLEncoding.AppendEncode(append(text, 'v'), b[:n])
}

// ParseVersion reads what String wrote.
func ParseVersion(s string) (v Version, err error) {
	if s == "" {
		return v, nil
	}
	var room [maxVersionText]byte
	b, err := base64.RawURLEncoding.AppendDecode(room[:0], []byte(s[1:]))
	epoch, n := binary.Uvarint(b)
	offset, m := binary.Uvarint(b[max(n, 0):])
	v = Version{ident.Epoch(epoch), ident.Offset(offset)}
	if err != nil || epoch == 0 || m <= 0 || string(v.appendText(room[:0])) != s {
		return Version{}, fmt.Errorf("%q is not a version that a broker issued", s)
	}
	return v, nil
}
