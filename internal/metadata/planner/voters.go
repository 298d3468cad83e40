package planner

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// Voters returns the next membership change for the control plane's Raft group, if one is needed. The goal is
// that every live node is a member, that 1, 3 or 5 members vote, and that lost nodes are removed. A dead or
// draining voter stays until a live learner can replace it. It is then removed, and rejoins as a learner when
// it is live. Draining voters are about to leave, so the group shrinks rather than let them be a majority. Once nothing
// else is due, votes move out of a zone that holds a majority of them.
//
// live should be slow to report a node as dead, because each such report may move a vote. It may return false
// for a learner that is still catching up, to delay its promotion. It is also called for members that are not
// in the catalog.
func Voters(m multiraft.Membership, nodes []*catalog.Node, live func(ident.StoreID) bool) (multiraft.Change, bool) {
	if m.Joint() || len(m.State.LearnersNext) > 0 {
		return multiraft.Change{}, false // the previous change is still in progress
	}
	lost, leaves := map[ident.StoreID]bool{}, map[ident.StoreID]bool{}
	for _, n := range nodes {
		lost[n.Store], leaves[n.Store] = n.Lost, n.Draining
	}
	var members []member
	for _, r := range m.Members {
		up := !lost[r.Store] && live(r.Store)
		members = append(members, member{
			store: r.Store, votes: m.Voter(r.ID), lost: lost[r.Store], draining: leaves[r.Store], up: up, live: up && !leaves[r.Store],
		})
	}
	c, learners := revote(members), updateLearners(m, members, nodes, live)
	// A node that replaces a lost one becomes a learner before any live voter is removed. Otherwise a group of three
	// would shrink to a single voter, only to grow again.
	shrinks := slices.ContainsFunc(members, func(r member) bool { return r.live && slices.Contains(c.Remove, r.store) })
	if len(c.Voters)+len(c.Remove) == 0 || shrinks && len(learners.Learners) > 0 {
		c = learners
	}
	if len(c.Voters)+len(c.Learners)+len(c.Remove) > 0 {
		return c, true
	}
	return spreadVotes(members, nodes)
}

// spreadVotes returns a change that moves one vote out of a zone that holds a majority, if a live learner is in a zone with at
// least two votes fewer. The control plane would otherwise fail with that zone. Each such change narrows the gap between two zones,
// so votes do not move back. Nothing moves while a voter is down or draining, and nodes without a zone take no part.
func spreadVotes(members []member, nodes []*catalog.Node) (multiraft.Change, bool) {
	zones := map[ident.StoreID]string{}
	for _, n := range nodes {
		zones[n.Store] = n.Attrs[catalog.DefaultSettings().Spread]
	}
	votes, voters := map[string]int{}, 0
	for _, m := range members {
		if m.votes && !m.live {
			return multiraft.Change{}, false
		}
		if m.votes {
			votes[zones[m.store]]++
			voters++
		}
	}
	var from, to ident.StoreID
	for _, m := range members {
		switch zone := zones[m.store]; {
		case zone == "":
		case m.votes && votes[zone] > voters/2:
			from = m.store
		case !m.votes && m.live && (to.IsZero() || votes[zone] < votes[zones[to]]):
			to = m.store
		}
	}
	if from.IsZero() || to.IsZero() || votes[zones[from]]-votes[zones[to]] < 2 {
		return multiraft.Change{}, false
	}
	return multiraft.Change{Voters: []ident.StoreID{to}, Remove: []ident.StoreID{from}}, true
}

// Learners returns a change that adds the running nodes that are not members, if there are any. A node that is out of
// service needs the catalog too: it cannot return until it has connected to every node, including new ones.
func Learners(m multiraft.Membership, nodes []*catalog.Node, running func(ident.StoreID) bool) (multiraft.Change, bool) {
	c := updateLearners(m, nil, nodes, running)
	return c, len(c.Learners) > 0 && !m.Joint()
}

// member is the current state of one group member.
type member struct {
	store                 ident.StoreID
	votes, lost, draining bool
	// up is set if the member is running, and live if it is also not draining.
	up, live bool
}

// rank orders members by their suitability as voters, lowest first: live voters, live learners, draining
// voters that are still up, then dead voters. Other learners and lost nodes are ineligible.
func (m *member) rank() int {
	switch {
	case m.votes && m.live:
		return 0
	case m.live:
		return 1
	case m.votes && m.up:
		return 2
	case m.votes && !m.lost:
		return 3
	default:
		return ineligible
	}
}

const ineligible = 4

// VoterCount returns the desired number of voters for a number of eligible nodes: 1, 3 or 5, or 0 if there are
// none. More voters would slow down every command, and an even number tolerates no additional failure.
func VoterCount(able int) int {
	switch {
	case able >= 5:
		return 5
	case able >= 3:
		return 3
	default:
		return min(1, able)
	}
}

// WantedVoters returns how many voters a group of the given nodes should have. That is fewer than VoterCount once the
// group has shrunk because most of its voters were draining.
func WantedVoters(m multiraft.Membership, nodes []*catalog.Node) int {
	staying := 0
	for _, n := range nodes {
		if !n.Draining {
			staying++
		}
	}
	size := VoterCount(max(len(nodes), 1))
	for size > max(len(m.Voters()), 1) && staying <= size/2 {
		size -= 2
	}
	return size
}

// revote returns the voters to add and remove. It removes a majority of the voters at once only through shrinkTo.
func revote(members []member) (c multiraft.Change) {
	ranked := slices.Clone(members)
	slices.SortStableFunc(ranked, func(a, b member) int { return cmp.Compare(a.rank(), b.rank()) })
	able, votes := 0, 0
	for i := range ranked {
		if ranked[i].rank() < ineligible {
			able++
		}
		if ranked[i].votes {
			votes++
		}
	}
	size := VoterCount(able)
	if size == 0 {
		return c
	}
	for size > 1 && ranked[0].live && countDraining(ranked[:size]) > size/2 {
		size -= 2
	}
	drainingVoter := slices.ContainsFunc(ranked, func(m member) bool { return m.votes && m.draining })
	if size == 1 && drainingVoter && ranked[0].live {
		return shrinkTo(ranked[0], ranked[1:])
	}
	for _, m := range slices.Backward(ranked[size:]) { // least suitable first
		if m.votes && len(c.Remove) < votes/2 {
			c.Remove = append(c.Remove, m.store)
		}
	}
	for _, m := range ranked[:size] {
		if !m.votes && votes-len(c.Remove)+len(c.Voters) < size {
			c.Voters = append(c.Voters, m.store)
		}
	}
	return c
}

// shrinkTo returns the next change that makes last the only voter. It promotes last if necessary, and then removes
// all other voters in one change. Removing them one by one would pass through a group of two, which loses its quorum
// if the draining voter stops. Raft transfers leadership to last first, so last has every committed entry.
func shrinkTo(last member, others []member) (c multiraft.Change) {
	if !last.votes {
		return multiraft.Change{Voters: []ident.StoreID{last.store}}
	}
	for _, m := range others {
		if m.votes {
			c.Remove = append(c.Remove, m.store)
		}
	}
	return c
}

func countDraining(members []member) (n int) {
	for _, m := range members {
		if m.draining {
			n++
		}
	}
	return n
}

// MayLeave reports whether a group keeps a live majority if the given node stops permanently. Draining nodes do not
// count toward that majority, because they may be removed at the same time.
func MayLeave(m multiraft.Membership, store ident.StoreID, nodes []*catalog.Node, live func(ident.StoreID) bool) bool {
	if m.Joint() {
		return false
	}
	voters, staying := m.Voters(), 0
	for _, n := range nodes {
		if n.Store != store && !n.Lost && !n.Draining && slices.Contains(voters, n.Store) && live(n.Store) {
			staying++
		}
	}
	return !slices.Contains(voters, store) || staying > len(voters)/2
}

// updateLearners returns a change that adds live non-members as learners and removes lost learners.
func updateLearners(
	m multiraft.Membership, members []member, nodes []*catalog.Node, live func(ident.StoreID) bool,
) (c multiraft.Change) {
	for _, n := range nodes {
		if _, in := m.Find(n.Store); !in && !n.Lost && live(n.Store) {
			c.Learners = append(c.Learners, n.Store)
		}
	}
	for _, r := range members {
		if r.lost && !r.votes {
			c.Remove = append(c.Remove, r.store)
		}
	}
	return c
}
