package kafkagroup

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// beatClient states only what has changed, except after an error. It takes its time to give up partitions.
type beatClient struct {
	BeatRequest
	assigned      []TopicPartitions
	full, changed bool
}

func (c *beatClient) request() BeatRequest {
	if c.full || c.Generation == JoinEpoch {
		return c.BeatRequest
	}
	r := BeatRequest{Caller: c.Caller, Ticket: c.Ticket, RebalanceTimeout: -1}
	if c.changed {
		r.Owned = c.Owned
	}
	return r
}

func (c *beatClient) receive(res BeatResult, err error) {
	r, _ := errors.AsType[Rejection](err)
	switch c.full, c.changed = err != nil, false; {
	case r.Ticket != 0:
		c.Ticket = r.Ticket
	case err != nil:
		c.Generation, c.Owned, c.assigned = JoinEpoch, []TopicPartitions{}, nil
	default:
		if c.Generation, c.Ticket = res.Epoch, res.Ticket; res.Assigned != nil {
			c.assigned, c.Owned = res.Assigned, append(slices.Clone(c.Owned), res.Assigned...)
		}
	}
}

func (c *beatClient) revoke() {
	if c.assigned != nil {
		c.Owned, c.assigned, c.changed = c.assigned, nil, true
	}
}

// beatSim runs clients whose heartbeats are lost, repeated and delayed.
type beatSim struct {
	*fixture
	*rand.Rand
	catalog topicList
	clients [5]*beatClient
	late    []BeatRequest
	// evicted holds the members that have been removed and do not know it yet.
	evicted map[string]bool
}

func (s *beatSim) subscription() []string {
	return slices.DeleteFunc([]string{"0", "1", "2"}, func(string) bool { return s.IntN(4) == 0 })
}

func (s *beatSim) start(i int) {
	c := &beatClient{BeatRequest: joining(fmt.Sprint(s.Uint32()), s.subscription()...)}
	if c.Assignor = new([]string{uniformAssignor, rangeAssignor}[s.IntN(3)/2]); i < 2 {
		c.Instance = fmt.Sprint(i)
	}
	s.clients[i] = c
}

func (s *beatSim) send(r BeatRequest) (BeatResult, error) {
	before, revision := s.Append(nil), s.Revision()
	res, err := s.Beat(s.now, r, s.catalog)
	if s.Revision() == revision && !bytes.Equal(before, s.Append(nil)) {
		s.t.Fatalf("%+v changed the state, but not its revision", r)
	}
	return res, err
}

func (s *beatSim) step() {
	i := s.IntN(len(s.clients))
	switch c, n := s.clients[i], s.IntN(100); {
	case n < 40:
		if n < 8 { // a node has forwarded it twice
			s.late = append(s.late, c.request())
		}
		c.receive(s.send(c.request()))
	case n < 48:
		s.late, c.full, c.Ticket = append(s.late, c.request()), true, 0
	case n < 62 && len(s.late) > 0:
		j := s.IntN(len(s.late))
		_, _ = s.send(s.late[j])
		s.late = slices.Delete(s.late, j, j+1)
	case n < 80:
		c.revoke()
	case n < 84:
		c.Named, c.full = s.subscription(), true
	case n < 87:
		c.Generation = int32(-1 - s.IntN(3)) // an invalid one stands for a crash
		_, _ = s.send(c.request())
		s.start(i)
	case n < 89:
		s.catalog[i%3].Partitions++
	case n < 90:
		s.catalog = append(s.catalog, Topic{ID: s.catalog[i%3].ID})
		s.catalog[i%3].ID, s.catalog[i%3].Partitions = ident.TopicID{byte(len(s.catalog))}, 2
	case n < 92:
		s.failOver()
	default:
		s.pass(3 * time.Second)
	}
}

// owners returns the client that consumes each partition, and fails if there are two. Removed members must be unable to commit.
func (s *beatSim) owners() map[partitionID]*beatClient {
	owners := map[partitionID]*beatClient{}
	for _, c := range s.clients {
		if s.evicted[c.Member] = c.Generation > JoinEpoch && (s.evicted[c.Member] || s.members.byID[c.Member] == nil); s.evicted[c.Member] {
			if _, err := s.committer(s.now, c.Caller, at(1)); err == nil {
				s.t.Fatalf("%s can commit after its removal", c.Member)
			}
			continue
		}
		for p := range reportOf(c.Owned) {
			if owners[p] != nil {
				s.t.Fatalf("%s and %s both consume %v", owners[p].Member, c.Member, p)
			}
			owners[p] = c
		}
	}
	return owners
}

// checkLateCommits fails if another member than a partition's consumer can commit it with its previous epoch.
func (s *beatSim) checkLateCommits(p partitionID, consumer *beatClient) {
	commit := []TopicOffsets{{ID: p.topic, Offsets: []Offset{{Partition: p.number}}}}
	for _, c := range s.clients {
		late := c.Caller
		late.Generation--
		if _, err := s.committer(s.now, late, commit); err == nil && c != consumer {
			s.t.Fatalf("%s can commit %v with epoch %d while %s consumes it", c.Member, p, late.Generation, consumer.Member)
		}
	}
}

func (s *beatSim) checkSettled() {
	s.expectPhase(Stable, len(s.clients))
	owners, wanted := s.owners(), report{}
	for _, c := range s.clients {
		for _, name := range c.Named {
			t, _ := s.catalog.Lookup(name)
			for number := range int32(t.Partitions) {
				p := partitionID{t.ID, number}
				if wanted[p] = true; owners[p] == nil || !slices.Contains(owners[p].Named, name) {
					s.t.Fatalf("no subscriber consumes %v", p)
				}
				if s.protocol == uniformAssignor && len(reportOf(owners[p].Owned)) > len(reportOf(c.Owned))+1 {
					s.t.Fatalf("%v and %v are not balanced", owners[p].Owned, c.Owned)
				}
			}
		}
	}
	if len(owners) != len(wanted) {
		s.t.Fatalf("%v are consumed, want %v", slices.Collect(maps.Keys(owners)), wanted)
	}
}

func TestPartitionsHaveOneOwnerAndSettleUnderFaults(t *testing.T) {
	for seed := range uint64(testscale.Pick(20, 600)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := &beatSim{fixture: stable(t), Rand: rand.New(rand.NewPCG(seed, 0)), evicted: map[string]bool{}}
			for i := range 3 {
				s.catalog = append(s.catalog, Topic{ident.TopicID{byte(i + 1)}, fmt.Sprint(i), 1 + s.IntN(5)})
			}
			for i := range s.clients {
				s.start(i)
			}
			for i := range 400 {
				s.step()
				for p, c := range s.owners() {
					if i%10 == 0 {
						s.checkLateCommits(p, c)
					}
				}
			}
			for range 16 {
				s.pass(beatInterval)
				for _, c := range s.clients {
					s.owners()
					c.receive(s.send(c.request()))
					c.revoke()
				}
			}
			s.checkSettled()
			s.pass(beatSessionTimeout)
			s.failOver() // a group that its members have left must still load
			s.expectPhase(Empty, 0)
		})
	}
}
