package httpfront

import (
	"math"
	"strconv"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// clusterInfo is the cluster status response. Its fields match `quire cluster status --json`.
type clusterInfo struct {
	Cluster         string              `json:"cluster"`
	Led             bool                `json:"led"`
	VotersWanted    int                 `json:"voters_wanted"`
	Topics          int                 `json:"topics"`
	UnhealthyTopics int                 `json:"unhealthy_topics"`
	Nodes           []jsonl.Node        `json:"nodes"`
	Rebalancing     bool                `json:"rebalancing"`
	Unhealthy       []jsonl.TopicHealth `json:"unhealthy"`
	Exposed         []string            `json:"exposed,omitempty"`
	Vnodes          []jsonl.Vnode       `json:"vnodes"`
	Warnings        []string            `json:"warnings,omitempty"`
	// Node is the node that has responded, and Time is when it took the figures.
	Node     string              `json:"node"`
	Time     string              `json:"time"`
	Problems []jsonl.Problem     `json:"problems"`
	Usage    []jsonl.NodeUsage   `json:"usage"`
	Bucket   *jsonl.BucketStatus `json:"bucket,omitempty"`
	// Busiest is omitted if the cluster's feature level is too low, and empty if all topics are idle.
	Busiest []topicLoad `json:"busiest_topics,omitzero"`
}

type topicLoad struct {
	Topic  string `json:"topic"`
	Rate   uint64 `json:"bytes_per_second"`
	HotKey bool   `json:"hot_key,omitempty"`
}

func (q *request) describeCluster() error {
	s, err := q.session.Admin().ClusterStatus(q.Context())
	if err != nil {
		return err
	}
	out := clusterInfo{
		Cluster: s.Cluster, Led: s.Led, VotersWanted: s.VotersWanted, Topics: s.Topics, UnhealthyTopics: s.UnhealthyTopics,
		Nodes: []jsonl.Node{}, Rebalancing: s.Rebalancing, Unhealthy: []jsonl.TopicHealth{}, Exposed: s.Exposed, Warnings: s.Warnings,
		Node: s.Node, Time: jsonl.Time(s.Time), Problems: []jsonl.Problem{}, Usage: []jsonl.NodeUsage{},
	}
	if b := s.Bucket; b != nil {
		out.Bucket = &jsonl.BucketStatus{
			Location: b.Location, Healthy: b.Healthy, Topics: int(b.Topics), LocalBytes: b.LocalBytes, BucketBytes: b.BucketBytes,
			ReleasedBytes: b.ReleasedBytes, BacklogBytes: b.BacklogBytes,
			BacklogSince: jsonl.Micros(b.BacklogSinceUs), RetiredObjects: b.RetiredObjects,
		}
		if r := b.Recovery; r != nil {
			out.Bucket.Recovery = &jsonl.RecoveryStatus{
				IntervalMs: r.IntervalUs / 1000, StaleTopicCount: int(r.StaleTopicCount), StaleTopics: r.StaleTopics,
				Failures: int(r.Failures), Error: r.Error, Superseded: r.Superseded,
			}
			if r.CompleteUs != 0 {
				out.Bucket.Recovery.Complete, out.Bucket.Recovery.AgeMs = jsonl.Micros(r.CompleteUs), new(r.AgeUs/1000)
			}
		}
	}
	if s.Busiest != nil {
		out.Busiest = make([]topicLoad, len(s.Busiest))
		for i, l := range s.Busiest {
			out.Busiest[i] = topicLoad(l)
		}
	}
	for _, p := range s.Problems() {
		out.Problems = append(out.Problems, jsonl.Problem{
			Kind: p.Kind, Severity: jsonl.Severity(p.Critical), Summary: p.Summary, Cause: p.Cause, Remedy: p.Remedy, Node: p.Node, Topic: p.Topic,
		})
	}
	for _, u := range s.Usage {
		out.Usage = append(out.Usage, jsonl.NodeUsage{
			Node: u.Node, Started: jsonl.Micros(u.StartedUs), DiskFreeBytes: u.DiskFreeBytes, DiskSizeBytes: u.DiskSizeBytes,
			AppendedRecords: u.AppendedRecords, AppendedBytes: u.AppendedBytes, FetchedRecords: u.FetchedRecords, FetchedBytes: u.FetchedBytes,
		})
	}
	for _, v := range s.Vnodes {
		out.Vnodes = append(out.Vnodes, jsonl.Vnode(v))
	}
	for _, n := range s.Nodes {
		out.Nodes = append(out.Nodes, jsonl.Node{
			Node: n.Name, Alive: n.Alive, Role: n.Role.String(), Listen: n.Listen, HTTP: n.HTTP, Peer: n.Peer, Attributes: n.Attributes,
			Store: n.Store.String(), DiskFull: n.DiskFull, Draining: n.Draining, Leads: n.Leads, Copies: n.Copies, CopyBytes: n.CopyBytes,
			Missing: n.Missing, MissingBytes: n.MissingBytes, Written: n.Written, Fault: string(n.Fault),
		})
	}
	for _, h := range s.Unhealthy {
		out.Unhealthy = append(out.Unhealthy, jsonl.TopicHealth{
			Topic: h.Topic, Ranges: h.Ranges, BlockedRanges: h.Blocked, ThinRanges: h.UnderReplicated, Segments: h.Segments,
			ThinSegments: h.UnderReplicatedSegments, Copies: h.Copies, CopiesWanted: h.Wanted, NarrowRanges: h.TooFewZones,
			Zones: h.Zones, ZonesWanted: h.ZonesWanted,
		})
	}
	q.w.Header().Set("Cache-Control", "no-store")
	return q.writeJSON(out)
}

func (q *request) rebalance() error {
	stop, err := q.flag("stop")
	if err != nil {
		return err
	}
	return q.run(api.Command{Stop: stop})
}

func (q *request) growVnodes() error {
	to, err := q.number("to", 0, math.MaxInt32)
	if err != nil {
		return err
	}
	return q.run(api.NumberCommand(to))
}

func (q *request) splitVnode() error {
	number, err := strconv.Atoi(q.pathValue("vnode"))
	if err != nil {
		return status.New(status.InvalidArgument, "invalid vnode number %q: GET /v1/cluster lists the vnodes", q.pathValue("vnode"))
	}
	return q.run(api.NumberCommand(number))
}
