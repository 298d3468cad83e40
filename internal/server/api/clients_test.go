package api_test

import (
	"bufio"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/status"
)

func TestRedisClientKillFollowsRulesOfCloseClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		reader := b.createIdentity(identity{right: "read"}, "orders")
		writer, admin := b.createIdentity(identity{right: "write"}, "redis"), b.createIdentity(identity{role: "admin"}, "x")
		for _, c := range []struct {
			name, login string
			want        status.Code
			audit       string
		}{
			{"another identity", writer, status.NotPermitted, "administer not_permitted;"},
			{"the same identity", reader, "", ""},
			{"an administrator", admin, "", "close client ok;"},
		} {
			nc := b.redis.dial()
			replies := bufio.NewScanner(nc)
			responds := func(command string) bool {
				_, err := fmt.Fprintf(nc, "%s\r\n", command)
				return err == nil && replies.Scan()
			}
			if !responds("AUTH " + reader) {
				t.Fatal("login failed")
			}
			code, _ := b.sendRedis(c.login, "", &operation{redis: "CLIENT KILL TYPE normal"})
			synctest.Wait()
			audit := ""
			for _, e := range b.outcome(code).Audit {
				audit += fmt.Sprintf("%s %s;", e.Action, e.Code)
			}
			if open := responds("PING"); code != c.want || audit != c.audit || open != (c.want != "") {
				t.Errorf("%s: got code %q, audit %q and open %v; want %q and %q", c.name, code, audit, open, c.want, c.audit)
			}
			check(t, nc.Close())
			synctest.Wait()
		}
	})
}
