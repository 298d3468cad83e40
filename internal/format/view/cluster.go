package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Cluster is the JSON form of the status of a cluster.
type Cluster struct {
	Cluster         string        `json:"cluster"`
	Led             bool          `json:"led"`
	VotersWanted    int           `json:"voters_wanted"`
	Topics          int           `json:"topics"`
	UnhealthyTopics int           `json:"unhealthy_topics"`
	Nodes           []Node        `json:"nodes"`
	Rebalancing     bool          `json:"rebalancing"`
	Unhealthy       []TopicHealth `json:"unhealthy"`
	Exposed         []string      `json:"exposed,omitempty"`
	Vnodes          []Vnode       `json:"vnodes"`
	Warnings        []string      `json:"warnings,omitempty"`
	// Node is the node that has responded, and Time is when it took the figures.
	Node     string        `json:"node"`
	Time     string        `json:"time"`
	Problems []Problem     `json:"problems"`
	Usage    []NodeUsage   `json:"usage"`
	Bucket   *BucketStatus `json:"bucket,omitempty"`
	// Busiest is omitted if the cluster's feature level is too low, and empty if all topics are idle.
	Busiest []TopicLoad `json:"busiest_topics,omitzero"`
}

// TopicLoad is the JSON form of the write rate of a topic.
type TopicLoad struct {
	Topic  string `json:"topic"`
	Rate   uint64 `json:"bytes_per_second"`
	HotKey bool   `json:"hot_key,omitempty"`
}

// ClusterOf renders the status of a cluster. It leaves Node, Time and Busiest to the caller, because the native protocol
// does not report them.
func ClusterOf(m *quirev1.ClusterStatusResponse) Cluster {
	out := Cluster{
		Cluster: m.Cluster, Led: m.Led, VotersWanted: int(m.VotersWanted), Topics: int(m.Topics), UnhealthyTopics: int(m.AilingTopics),
		Nodes: each(m.Nodes, nodeOf), Rebalancing: m.Rebalancing, Unhealthy: each(m.Ailing, topicHealthOf), Exposed: m.Exposed,
		Warnings: m.Warnings, Problems: each(m.Problems, problemOf), Usage: each(m.Usage, nodeUsageOf), Bucket: bucketStatusOf(m.Bucket),
	}
	for _, v := range m.Vnodes {
		out.Vnodes = append(out.Vnodes, Vnode{int(v.Number), int(v.Parts), int(v.Topics), int(v.Ranges), v.Led, v.Splitting, v.Leader, v.Voters})
	}
	return out
}

// Node is the JSON form of a cluster node's status.
type Node struct {
	Node       string            `json:"node"`
	Alive      bool              `json:"alive"`
	Role       string            `json:"role"`
	Listen     string            `json:"listen"`
	HTTP       string            `json:"http"`
	Peer       string            `json:"peer"`
	Attributes map[string]string `json:"attributes"`
	Store      string            `json:"store"`
	Fault      string            `json:"fault,omitempty"`
	DiskFull   bool              `json:"disk_full"`

	Draining     bool   `json:"draining"`
	Leads        uint64 `json:"leads"`
	Copies       uint64 `json:"copies"`
	CopyBytes    uint64 `json:"copy_bytes"`
	Missing      uint64 `json:"missing"`
	MissingBytes uint64 `json:"missing_bytes"`
	Written      uint64 `json:"written"`

	Kafka         string `json:"kafka,omitempty"`
	KafkaExternal string `json:"kafka_external,omitempty"`
}

func nodeOf(m *quirev1.Node) Node {
	return Node{
		Node: m.Name, Alive: m.Alive, Role: m.Role, Listen: m.Listen, HTTP: m.Http, Peer: m.Peer, Attributes: m.Attributes,
		Store: m.Store, Fault: m.Fault, DiskFull: m.DiskFull, Draining: m.Draining, Leads: m.Leads, Copies: m.Copies,
		CopyBytes: m.CopyBytes, Missing: m.Missing, MissingBytes: m.MissingBytes, Written: m.Written,
		Kafka: m.Kafka, KafkaExternal: m.KafkaExternal,
	}
}

// TopicHealth is the JSON form of a topic's availability and replication status.
type TopicHealth struct {
	Topic         string `json:"topic"`
	Ranges        int    `json:"ranges"`
	BlockedRanges int    `json:"blocked_ranges"`
	ThinRanges    int    `json:"thin_ranges"`
	Segments      int    `json:"segments"`
	ThinSegments  int    `json:"thin_segments"`
	Copies        int    `json:"copies"`
	CopiesWanted  int    `json:"copies_wanted"`
	NarrowRanges  int    `json:"narrow_ranges"`
	Zones         int    `json:"zones"`
	ZonesWanted   int    `json:"zones_wanted"`
}

func topicHealthOf(m *quirev1.TopicHealth) TopicHealth {
	return TopicHealth{
		Topic: m.Topic, Ranges: int(m.Ranges), BlockedRanges: int(m.BlockedRanges), ThinRanges: int(m.ThinRanges),
		Segments: int(m.Segments), ThinSegments: int(m.ThinSegments), Copies: int(m.Copies), CopiesWanted: int(m.CopiesWanted),
		NarrowRanges: int(m.NarrowRanges), Zones: int(m.Zones), ZonesWanted: int(m.ZonesWanted),
	}
}

// Vnode is the JSON form of one shard of the catalog.
type Vnode struct {
	Number    int      `json:"vnode"`
	Parts     int      `json:"parts"`
	Topics    int      `json:"topics"`
	Ranges    int      `json:"ranges"`
	Led       bool     `json:"led"`
	Splitting bool     `json:"splitting"`
	Leader    string   `json:"leader,omitempty"`
	Voters    []string `json:"voters,omitempty"`
}

// Problem is the JSON form of a condition of the cluster that needs attention.
type Problem struct {
	Kind     string `json:"kind"`
	Severity string `json:"severity"`
	Summary  string `json:"summary"`
	Cause    string `json:"cause"`
	Remedy   string `json:"remedy"`
	Node     string `json:"node,omitempty"`
	Topic    string `json:"topic,omitempty"`
}

func problemOf(m *quirev1.Problem) Problem {
	return Problem{m.Kind, Severity(m.Critical), m.Summary, m.Cause, m.Remedy, m.Node, m.Topic}
}

// Severity returns "critical" or "warning", for use in Problem.Severity.
func Severity(critical bool) string {
	if critical {
		return "critical"
	}
	return "warning"
}

// NodeUsage is the JSON form of a node's disk space and traffic counters.
type NodeUsage struct {
	Node            string `json:"node"`
	Started         string `json:"started"`
	DiskFreeBytes   uint64 `json:"disk_free_bytes"`
	DiskSizeBytes   uint64 `json:"disk_size_bytes"`
	AppendedRecords uint64 `json:"appended_records"`
	AppendedBytes   uint64 `json:"appended_bytes"`
	FetchedRecords  uint64 `json:"fetched_records"`
	FetchedBytes    uint64 `json:"fetched_bytes"`
}

func nodeUsageOf(m *quirev1.NodeUsage) NodeUsage {
	return NodeUsage{
		Node: m.Node, Started: jsonl.Micros(m.StartedUs), DiskFreeBytes: m.DiskFreeBytes, DiskSizeBytes: m.DiskSizeBytes,
		AppendedRecords: m.AppendedRecords, AppendedBytes: m.AppendedBytes, FetchedRecords: m.FetchedRecords, FetchedBytes: m.FetchedBytes,
	}
}
