package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/broker/clusterops"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// maxProblems limits the number of problems listed in a cluster status. Only a cluster with about that many
// failed nodes reaches it.
const maxProblems = 100

// problem is a condition that needs attention, with its cause and remedy.
type problem = quirev1.Problem

// Problems lists what is wrong in s, the critical problems first. The command line and the console both show this list.
func (s *ClusterStatus) Problems() []*quirev1.Problem {
	all := slices.Concat(s.faultProblems(), s.controlPlaneProblems(), s.topicProblems(), s.transactionProblems(), s.nodeProblems(),
		s.stalledMoveProblems(), s.keyMemoryProblems(), s.limitProblems(), s.QuotaProblems, s.erasureProblems(), s.clockProblems,
		s.bucketProblems, s.rotationProblems, s.warningProblems(), s.compactionProblems(), s.siteProblems(), s.kafkaTxnProblems())
	slices.SortStableFunc(all, func(a, b *problem) int { return severity(b) - severity(a) })
	return all[:min(len(all), maxProblems)]
}

func severity(p *problem) int {
	if p.Critical {
		return 1
	}
	return 0
}

// nodesWhere returns the names of the nodes that match.
func (s *ClusterStatus) nodesWhere(match func(*NodeStatus) bool) (names []string) {
	for i := range s.Nodes {
		if match(&s.Nodes[i]) {
			names = append(names, s.Nodes[i].Name)
		}
	}
	return names
}

// subjectOf names the node of a usage as the subject of a sentence.
func subjectOf(u *quirev1.NodeUsage) string {
	if u.Node == "" {
		return "the broker"
	}
	return "node " + u.Node
}

func isDead(n *NodeStatus) bool  { return !n.Alive }
func isFull(n *NodeStatus) bool  { return n.Alive && n.DiskFull }
func isVoter(n *NodeStatus) bool { return n.Role >= RoleVoter }

func (s *ClusterStatus) controlPlaneProblems() []*problem {
	voters := s.nodesWhere(isVoter)
	missing := s.nodesWhere(func(n *NodeStatus) bool { return isVoter(n) && isDead(n) })
	leaderless := slices.DeleteFunc(slices.Clone(s.Vnodes), func(v clusterops.VnodeStatus) bool { return v.Led })
	switch {
	case s.Cluster == "":
	case len(s.Nodes) == 0:
		return []*problem{{
			Kind: "not_joined", Critical: true, Summary: "this node has not joined a cluster yet",
			Cause:  "it has not reached the other nodes, or they have not admitted it",
			Remedy: "check the node's log to see what it is waiting for",
		}}
	case !s.Led && s.ownFault != nil:
		return []*problem{{
			Kind: "no_leader", Critical: true, Summary: "node " + s.Node + " cannot confirm that its view of the cluster is current",
			Cause: "its fault keeps it from following the control plane", Remedy: "request the status from another node",
		}}
	case !s.Led && len(missing) > 0 && 2*len(missing) >= len(voters):
		return []*problem{{
			Kind: "no_quorum", Critical: true, Summary: "the cluster has lost its quorum",
			Cause: fmt.Sprintf("node %s reaches only %d of %d voters, so topics cannot be changed and its list of topics may be outdated",
				s.Node, len(voters)-len(missing), len(voters)),
			Remedy: "start or reconnect " + strings.Join(missing, ", ") + "; if they are lost permanently, see `quire cluster recover --help`",
		}}
	case !s.Led:
		return []*problem{{
			Kind: "no_leader", Critical: true, Summary: "the control plane has no leader",
			Cause:  "an election is in progress, or the leader did not respond within a second",
			Remedy: "wait a few seconds; if it persists, check the network between the nodes and their disks",
		}}
	case len(leaderless) > 0:
		return []*problem{{
			Kind: "vnodes_leaderless", Critical: true, Summary: fmt.Sprintf("%d of %d vnodes have no leader", len(leaderless), len(s.Vnodes)),
			Cause:  "they are electing one or have too few live voters, so their topics cannot be changed",
			Remedy: "start the voters that `quire cluster vnodes list` shows for them",
		}}
	}
	return nil
}

// topicProblems returns one problem for each kind of unhealthy topic, which names the most affected topic.
func (s *ClusterStatus) topicProblems() (all []*problem) {
	add := func(p *problem, match func(*TopicHealth) bool) {
		n := 0
		for i := range s.Unhealthy {
			if h := &s.Unhealthy[i]; match(h) {
				if n++; n == 1 {
					p.Topic = h.Topic
				}
			}
		}
		subject := "topic " + p.Topic + " has "
		switch {
		case n == 0:
			return
		case s.UnhealthyTopics > len(s.Unhealthy):
			subject = fmt.Sprintf("at least %d of %d topics have ", n, s.Topics)
		case n > 1:
			subject = fmt.Sprintf("%d of %d topics have ", n, s.Topics)
		}
		p.Summary = subject + p.Summary
		all = append(all, p)
	}
	add(&problem{
		Kind: "topics_blocked", Critical: true, Summary: "ranges that reject writes",
		Cause:  "most of their replicas are on nodes that are down or have full disks",
		Remedy: "start the missing nodes, or free space on full disks; clients then resume automatically",
	}, func(h *TopicHealth) bool { return h.Blocked > 0 })
	copies := &problem{Kind: "topics_under_replicated", Summary: "fewer copies than configured"}
	switch copies.Cause, copies.Remedy = s.explainMissingCopies(); {
	case copies.Cause != "":
	case len(s.silent) > 0:
		copies.Summary = "copies that could not be confirmed"
		copies.Cause = strings.Join(s.silent, ", ") + " did not respond to this status request in time"
		copies.Remedy = "ask again; if it persists, check the load, disk and network there"
	default:
		copies.Cause, copies.Remedy = "nodes are still copying segments", "wait: missing copies are restored automatically as long as a live node has the data"
	}
	add(copies, func(h *TopicHealth) bool { return h.UnderReplicated+h.UnderReplicatedSegments > 0 })
	add(&problem{
		Kind: "too_few_zones", Summary: "replicas in too few zones",
		Cause:  "the live replicas of some ranges span fewer zones than spread-min requires",
		Remedy: "start or add nodes in the missing zones",
	}, func(h *TopicHealth) bool { return h.TooFewZones > 0 })
	return all
}

// explainMissingCopies returns the most likely lasting reason why topics have too few copies, if there is one, and its remedy.
func (s *ClusterStatus) explainMissingCopies() (cause, remedy string) {
	dead := s.nodesWhere(isDead)
	faulty := s.nodesWhere(func(n *NodeStatus) bool { return isDead(n) && n.Fault != "" })
	if len(faulty) > 0 && len(faulty) == len(dead) {
		return "copies on " + strings.Join(faulty, ", ") + " do not count while a node is out of service",
			"repair the node's fault; the copies are then restored automatically"
	}
	if len(dead) > 0 {
		return "copies on " + strings.Join(dead, ", ") + " are unavailable, and are not re-created while a node is only down",
			"start, replace or remove the missing nodes; the copies are then restored automatically"
	}
	if full := s.nodesWhere(isFull); len(full) > 0 {
		return "the disks of " + strings.Join(full, ", ") + " are full", "free disk space; the copies are then restored automatically"
	}
	staying := len(s.nodesWhere(func(n *NodeStatus) bool { return !n.Draining }))
	if at := slices.IndexFunc(s.Unhealthy, func(h TopicHealth) bool { return h.Wanted > staying }); at >= 0 {
		h := &s.Unhealthy[at]
		return fmt.Sprintf("topic %s needs %d nodes for its copies, but only %d can hold them", h.Topic, h.Wanted, staying),
			"add nodes, or lower the topic's replicas setting, so that it survives fewer failures"
	}
	return "", ""
}

func (s *ClusterStatus) nodeProblems() (all []*problem) {
	whyDown := "it has stopped, or the network to it has failed"
	if s.secretReplaced {
		whyDown += "; if it was down while the cluster secret was replaced, it needs the current secret in its secret-file"
	}
	for _, name := range s.nodesWhere(func(n *NodeStatus) bool { return isDead(n) && n.Fault == "" }) {
		all = append(all, &problem{
			Kind: "node_dead", Node: name, Summary: "node " + name + " is down",
			Cause: whyDown,
			Remedy: "start it again; if it is lost permanently, start an empty node with the same name, or run " +
				"`quire cluster remove " + name + "`; either gives up the data on its disk",
		})
	}
	for _, name := range s.nodesWhere(isFull) {
		all = append(all, &problem{
			Kind: "disk_full", Node: name, Summary: "the disk of node " + name + " is full",
			Cause:  "its free space is below the reserve, so it accepts no appends",
			Remedy: "free disk space, or lower the retention of large topics, which deletes their oldest records",
		})
	}
	if s.Cluster == "" && s.diskFull {
		all = append(all, &problem{
			Kind: "disk_full", Critical: true, Summary: "the disk is full",
			Cause:  "its free space is below the reserve, so the broker accepts no appends",
			Remedy: "free disk space, or lower the retention of large topics, which deletes their oldest records",
		})
	}
	return all
}

func (s *ClusterStatus) warningProblems() (all []*problem) {
	if len(s.Exposed) > 0 {
		all = append(all, &problem{
			Kind: "exposed", Summary: "anyone who can reach " + strings.Join(s.Exposed, ", ") + " over the network has full access",
			Cause: "--insecure turns off TLS and authentication", Remedy: "restart without --insecure, and give each client a credential URL",
		})
	}
	for _, warning := range s.Warnings {
		cause, remedy, _ := strings.Cut(warning, ". ") // a warning's first sentence is the cause, and the rest is the remedy
		all = append(all, &problem{Kind: "warning", Summary: "a limit of the catalog is near", Cause: cause, Remedy: remedy})
	}
	return all
}

// erasureProblems returns a problem for each node that is behind with erasing deleted data.
func (s *ClusterStatus) erasureProblems() (all []*problem) {
	for _, u := range s.Usage {
		if u.ErasureDelay == "" {
			continue
		}
		all = append(all, &problem{
			Kind: "erasure_delayed", Node: u.Node, Summary: subjectOf(u) + " may keep deleted data on disk for more than a day", Cause: u.ErasureDelay,
			Remedy: "fix that cause, and free disk space if it is low; `quire cluster erase` or `quire topic erasures TOPIC` then shows the progress",
		})
	}
	return all
}

// maxNamedTopics limits the topics that one problem names.
const maxNamedTopics = 50

// compactionProblems names the topics that asked for compaction before brokers could do it. Starting it would remove records, so
// an operator decides.
func (s *ClusterStatus) compactionProblems() []*problem {
	n := len(s.uncompacted)
	if n == 0 {
		return nil
	}
	subject, name := "topic "+s.uncompacted[0]+" has", s.uncompacted[0]
	if n > 1 {
		subject, name = "topics "+strings.Join(s.uncompacted[:min(n, maxNamedTopics)], ", "), "NAME"
		if n > maxNamedTopics {
			subject += fmt.Sprintf(" and %d more", n-maxNamedTopics)
		}
		subject += " have"
	}
	return []*problem{{
		Kind: "not_compacted", Topic: s.uncompacted[0], Summary: subject + " cleanup.policy=compact, but compaction is off",
		Cause:  "an earlier version accepted that policy and kept every record, and an upgrade removes none",
		Remedy: "run `quire topic set " + name + " compact=true`, which permanently removes overwritten and deleted values, or set compact=false to keep them",
	}}
}
