package readtoken

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/status"
)

// goldenToken is version 1 of goldenClaims. It was computed from FORMAT.md with another implementation.
const goldenToken = Prefix + "AXsic3ViIjoic2hvcCIsInBhcmVudCI6IjAxMDIwMzA0IiwiZXhwIjoxMDAwLCJ0b3BpY3MiOlsib3JkZXJzIl0sInN0cmVhbXMiOlsiYS9iIl19fYyhXOnvpmpbaGez3NL6ivRQsGEgc1pO6iduK8v1w2M"

var (
	testKey      = []byte("test key")
	goldenClaims = Claims{Identity: "shop", Parent: "01020304", ExpiresMs: 1000, Scope: Scope{Topics: []string{"orders"}, Streams: []string{"a/b"}}}
)

func TestGoldenToken(t *testing.T) {
	if got, err := Sign(&goldenClaims, testKey); got != goldenToken || err != nil {
		t.Errorf("Sign: %s, %v", got, err)
	}
	if got, err := Verify(goldenToken, testKey, time.UnixMilli(999)); err != nil || !reflect.DeepEqual(*got, goldenClaims) {
		t.Errorf("Verify: %+v, %v", got, err)
	}
}

func TestVerifyRejectsExpiredAndAlteredTokens(t *testing.T) {
	if _, err := Verify(goldenToken, testKey, time.UnixMilli(1000)); err == nil {
		t.Error("accepted at its expiry")
	}
	if _, err := Verify(goldenToken, []byte("other key"), time.UnixMilli(0)); err == nil {
		t.Error("accepted with another key")
	}
	for i := range len(goldenToken) {
		altered := []byte(goldenToken)
		altered[i] ^= 1
		for _, token := range []string{string(altered), goldenToken[:i]} {
			if _, err := Verify(token, testKey, time.UnixMilli(0)); err == nil {
				t.Errorf("accepted %s", token)
			}
		}
	}
}

func TestSignEnforcesLimits(t *testing.T) {
	for _, scope := range []Scope{{}, {Topics: make([]string, MaxNames+1)}, {Streams: []string{strings.Repeat("x", MaxBytes)}}} {
		if _, err := Sign(&Claims{Scope: scope}, testKey); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("%d topics, %d streams: %v", len(scope.Topics), len(scope.Streams), err)
		}
	}
}

func FuzzVerify(f *testing.F) {
	f.Add(goldenToken)
	f.Fuzz(func(t *testing.T, token string) {
		if got, err := Verify(token, testKey, time.UnixMilli(0)); err == nil && !reflect.DeepEqual(*got, goldenClaims) {
			t.Errorf("%q has the claims %+v", token, got)
		}
	})
}
