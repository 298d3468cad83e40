package membudget

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/status"
)

func TestSharesFitBudget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		servers := Servers{rapid.Bool().Draw(t, "http"), rapid.Bool().Draw(t, "redis"), rapid.Bool().Draw(t, "kafka")}
		total := rapid.Int64Range(servers.Minimum(), 1<<44).Draw(t, "total")
		s, err := Divide(total, servers)
		if err != nil {
			t.Fatal(err)
		}
		var sum int64
		for _, share := range s.List() {
			sum += share.Bytes
		}
		if sum > total {
			t.Errorf("the shares add up to %d, more than the budget of %d: %+v", sum, total, s)
		}
		if s.Deduplication < total/16 || s.KeyIndex < total/8 {
			t.Errorf("of %d bytes, deduplication gets only %d and the key indexes %d", total, s.Deduplication, s.KeyIndex)
		}
		if (s.HTTP > 0) != servers.HTTP || (s.Redis > 0) != servers.Redis || (s.Kafka > 0) != servers.Kafka {
			t.Errorf("shares %+v do not match the servers %+v", s, servers)
		}
		if own := PerConnection(s.NativeRequests); own < 16*mib || own > s.NativeRequests {
			t.Errorf("a connection gets %d of %d bytes, want at least one frame", own, s.NativeRequests)
		}
	})
}

func TestSmallBudgetIsRejected(t *testing.T) {
	for servers, want := range map[Servers]string{{HTTP: true}: "at least 128MiB,", {Redis: true}: "256MiB with the Redis port"} {
		_, err := Divide(servers.Minimum()-1, servers)
		if status.CodeOf(err) != status.UsageError || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want a usage error with %q", servers, err, want)
		}
	}
}

func TestDefaultKeepsKeyAndConnectionLimitsOnOrdinaryMachine(t *testing.T) {
	s := Default(7700*mib, Servers{HTTP: true, Redis: true}) // what the kernel leaves of 8 GiB
	if s.KeyIndex < 4*gib || s.Connections/ConnectionBytes < 10_000 || s.Values != 256*mib {
		t.Errorf("got %+v, want 4 GiB for keys, 10,000 connections and 256 MiB for values", s)
	}
}

func TestDefaultWorksInTinyContainer(t *testing.T) {
	s := Default(100*mib, Servers{HTTP: true, Redis: true})
	if s.Total != 80*mib || s.NativeRequests < 16*mib || s.Redis < 64*mib {
		t.Errorf("got %+v, want a budget of 80 MiB and room for the largest requests", s)
	}
}
