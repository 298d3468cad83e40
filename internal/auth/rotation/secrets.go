// Package rotation holds the rules for replacing the cluster secret and the certificate authority (CA): which secrets a
// node accepts, when a step is safe, and what the operator must do next. It does no I/O.
//
// A new secret reaches the nodes through their files and never through the cluster, where a holder of the old secret
// could read it. The catalog stores only the fingerprints of retired secrets.
package rotation

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

const (
	// RetiredEntry names the catalog's access entry that holds [Retired].
	RetiredEntry = "retired-secrets"
	// NextSuffix turns the path of secret-file into the path of the file with its successor.
	NextSuffix = ".next"
	// maxRetired is the number of retired secrets that a cluster remembers.
	maxRetired = 256
)

// Fingerprint identifies a secret without revealing it. It is empty for an empty secret.
func Fingerprint(secret []byte) string {
	if len(secret) == 0 {
		return ""
	}
	h := hmac.New(sha256.New, secret)
	_, _ = h.Write([]byte("quire secret fingerprint")) // hash writes never fail
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// Retired lists the fingerprints of the secrets that no node may accept again, oldest first.
type Retired []string

// DecodeRetired parses the output of [Retired.Encode].
func DecodeRetired(value []byte) Retired { return strings.Fields(string(value)) }

// Encode returns the fingerprints, one on each line.
func (r Retired) Encode() []byte { return []byte(strings.Join(r, "\n")) }

// With returns r with more fingerprints. Beyond its limit, it drops the oldest.
func (r Retired) With(fingerprints []string) Retired {
	all := slices.Concat(r, fingerprints)
	return all[max(len(all)-maxRetired, 0):]
}

// Files holds the contents of a node's secret-file and of the file with its successor. Next may be empty.
type Files struct{ Secret, Next []byte }

// Accept returns the secrets that a node accepts, oldest first, given those that it has accepted so far.
//
// A running node keeps its oldest secret until that is retired, even if its files no longer have it. No change to the
// files of a running node can therefore disconnect it. The result is empty if every secret is retired.
func Accept(before [][]byte, files Files, retired Retired) (secrets [][]byte) {
	usable := func(s []byte) bool { return len(s) > 0 && !slices.Contains(retired, Fingerprint(s)) }
	if i := slices.IndexFunc(before, usable); i >= 0 {
		secrets = append(secrets, before[i])
	}
	for _, s := range [][]byte{files.Secret, files.Next} {
		if usable(s) && !slices.ContainsFunc(secrets, func(known []byte) bool { return bytes.Equal(known, s) }) {
			secrets = append(secrets, s)
		}
	}
	return secrets
}
