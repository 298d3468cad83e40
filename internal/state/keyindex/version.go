package keyindex

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
)

// String returns the external form of the version, which is opaque, unique and URL-safe. The zero Version
// yields "".
func (v Version) String() string {
	if v.Epoch == 0 {
		return ""
	}
	var text [maxVersionText]byte
	return string(v.appendText(text[:0]))
}

// maxVersionText is the maximum length of the result of String.
const maxVersionText = 28

func (v Version) appendText(text []byte) []byte {
	var b [2 * binary.MaxVarintLen64]byte
	n := binary.PutUvarint(b[:], uint64(v.Epoch))
	n += binary.PutUvarint(b[n:], uint64(v.Offset))
	return base64.RawURLEncoding.AppendEncode(append(text, 'v'), b[:n])
}

// ParseVersion is the inverse of Version.String. It accepts only the canonical form.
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
