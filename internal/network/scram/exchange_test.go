package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"
	"testing"
)

const testFirst = "n,,n=acme%2Fshop,r=mine"

// answer computes a client's final message, with a prefix before the nonce, and the signature that it expects.
func answer(e *Exchange, password, prefix string) (final, signature string) {
	mac := func(key []byte, text string) []byte {
		h := hmac.New(e.mechanism.hash, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	fields := strings.Split(e.Challenge, ",")
	salt, _ := base64.StdEncoding.DecodeString(fields[1][2:])
	salted, _ := pbkdf2.Key(e.mechanism.hash, password, salt, Iterations, e.mechanism.size)
	final = "c=biws,r=" + prefix + fields[0][2:]
	all, key, stored := testFirst[3:]+","+e.Challenge+","+final, mac(salted, "Client Key"), e.mechanism.hash()
	stored.Write(key)
	subtle.XORBytes(key, key, mac(stored.Sum(nil), all))
	return final + ",p=" + base64.StdEncoding.EncodeToString(key), "v=" + base64.StdEncoding.EncodeToString(mac(mac(salted, "Server Key"), all))
}

func TestProofMatchesOnlyItsTokenAndExchange(t *testing.T) {
	long := strings.Repeat("x", 65)
	hash := sha256.Sum256([]byte(long))
	verifiers := []string{"", NewVerifier("acme/shop", "old"), NewVerifier("acme/shop", "new"), NewVerifier("acme/shop", long)}
	for _, m := range []Mechanism{SHA256, SHA512} {
		for _, tc := range []struct {
			password, prefix string
			want             int
		}{{"old", "", 1}, {"new", "", 2}, {"new", "mine", 2}, {"new", "other", -1}, {"wrong", "mine", -1}, {"", "", -1}, {string(hash[:]), "", -1}} {
			e, _ := m.Start(testFirst)
			final, signature := answer(e, tc.password, tc.prefix)
			proof := e.Finish(final)
			if got := proof.Match(verifiers); got != tc.want || (proof.Signature == signature) != (got >= 0) {
				t.Errorf("%+v: matched %d with the signature %q", tc, got, proof.Signature)
			}
			if later, _ := m.Start(testFirst); later.Finish(final).Match(verifiers) >= 0 {
				t.Errorf("%+v: another exchange accepts the proof", tc)
			}
		}
	}
}

func FuzzExchange(f *testing.F) {
	for _, first := range []string{testFirst, "", "n,a=other,n=shop,r=1", "p=tls-unique,,n=shop,r=1", "n,,n=,r="} {
		f.Add(first, "c=biws,r=mineNONCE,p="+strings.Repeat("A", 43)+"=")
	}
	f.Fuzz(func(t *testing.T, first, final string) {
		if e, err := SHA256.Start(first); err == nil && e.Finish(strings.ReplaceAll(final, "NONCE", e.serverNonce)).Match([]string{""}) >= 0 {
			t.Error("an empty verifier has matched")
		}
	})
}
