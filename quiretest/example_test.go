package quiretest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
)

// Inside a synctest bubble, an hour passes in an instant.
func ExampleBroker() {
	_ = func(t *testing.T) { // the body of a test function
		synctest.Test(t, func(t *testing.T) {
			broker := quiretest.New(t)
			broker.CreateTopic("sessions", client.TopicConfig{Type: client.TopicCache})
			sessions := broker.Client().Cache("sessions")
			if _, err := sessions.Put(t.Context(), []byte("ada"), []byte("token"), client.TTL(time.Minute)); err != nil {
				t.Fatal(err)
			}
			broker.Restart()
			<-time.After(time.Hour)
			if _, found, err := sessions.Get(t.Context(), []byte("ada")); err != nil || found {
				t.Errorf("Get after the TTL: found %v, error %v", found, err)
			}
		})
	}
}
