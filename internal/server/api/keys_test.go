package api_test

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
)

func TestRepeatedKeyReadIsChargedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, q := startBroker(t), api.KeyRead{Topic: "c", Key: []byte("k")}
		b.createTopic(q.Topic, &operation{topicType: api.CacheTopic})
		s, err := b.service.Login(tlsconf.Credentials{Login: b.createIdentity(identity{right: "read"}, q.Topic)})
		check(t, err)
		defer s.Close()
		if s.Keys().StartRead(q, func(api.KeyValue, error) {}) {
			t.Error("StartRead bypassed the client's quota")
		}
		v, err := s.Keys().Read(t.Context(), q)
		check(t, err)
		// As if the value had grown by two bytes.
		v, err = s.Keys().ReadAgain(t.Context(), q, len(v.Value)-2)
		check(t, err)
		if got, want := b.outcome("").BytesRead, len("k")+len("value")+2; got != want || string(v.Value) != "value" {
			t.Errorf("read %q and charged %d bytes, want \"value\" and %d", v.Value, got, want)
		}
	})
}
