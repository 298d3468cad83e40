package jsonl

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
