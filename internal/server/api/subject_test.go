package api_test

import (
	"encoding/json"
	"io"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/server/authz"
)

func TestAuditNamesGroupOrQueue(t *testing.T) {
	for _, server := range servers {
		synctest.Test(t, func(t *testing.T) {
			b := startBroker(t)
			for i, op := range operations() {
				var want authz.Subject
				if m, ok := op.message.(interface{ GetGroup() string }); ok {
					want.Group = m.GetGroup()
				}
				if m, ok := op.message.(interface{ GetQueue() string }); ok {
					want.Queue = m.GetQueue()
				}
				if op.audit == "" || want == (authz.Subject{}) {
					continue
				}
				b.createTopic(topicName(i), &op)
				login := b.createIdentity(identity{role: "admin"}, topicName(i))
				_, err := b.auditFile.Seek(0, io.SeekEnd) // skip the audit events of the setup
				check(t, err)
				if _, ok := server.send(b, login, topicName(i), &op); !ok {
					continue
				}
				var e authz.Event
				check(t, json.NewDecoder(b.auditFile).Decode(&e))
				if isRedis := server.name == "redis"; e.Queue != want.Queue || (e.Group == "") != (want.Group == "") || isRedis != (e.Stream != "") {
					t.Errorf("%s: %s is logged as %+v, want %+v", server.name, op.name, e, want)
				}
			}
		})
	}
}
