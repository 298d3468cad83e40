package view

import (
	"bytes"
	"encoding/json"
)

// This file holds the released differences between the command line's JSON and that of the HTTP API.

// ClusterSummary is the first JSON line of `quire cluster status`. Unlike in a Cluster, nodes is a count.
type ClusterSummary struct {
	Type            string        `json:"type"`
	Cluster         string        `json:"cluster"`
	Nodes           int           `json:"nodes"`
	Dead            []string      `json:"dead"`
	Leader          string        `json:"leader"`
	Voters          int           `json:"voters"`
	VotersWanted    int           `json:"voters_wanted"`
	Topics          int           `json:"topics"`
	AilingTopics    int           `json:"ailing_topics"` // deprecated: use unhealthy_topics
	UnhealthyTopics int           `json:"unhealthy_topics"`
	Rebalancing     bool          `json:"rebalancing"`
	Exposed         []string      `json:"exposed,omitempty"`
	Leaderless      []int         `json:"leaderless_vnodes,omitempty"`
	Warnings        []string      `json:"warnings,omitempty"`
	Problems        []Problem     `json:"problems,omitempty"`
	Usage           []NodeUsage   `json:"usage,omitempty"`
	Bucket          *BucketStatus `json:"bucket,omitempty"`
}

// UnhealthyTopic is the JSON line that `quire cluster status` prints for each unhealthy topic.
type UnhealthyTopic struct {
	Type string `json:"type"`
	TopicHealth
}

// Summary returns the first line of `quire cluster status`.
func (c *Cluster) Summary() ClusterSummary {
	out := ClusterSummary{
		Type: "cluster", Cluster: c.Cluster, Nodes: len(c.Nodes), Dead: []string{}, VotersWanted: c.VotersWanted,
		Topics: c.Topics, AilingTopics: c.UnhealthyTopics, UnhealthyTopics: c.UnhealthyTopics, Rebalancing: c.Rebalancing,
		Exposed: c.Exposed, Warnings: c.Warnings, Problems: c.Problems, Usage: c.Usage, Bucket: c.Bucket,
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Role == "leader" {
			out.Leader = n.Node
		}
		if !n.Alive {
			out.Dead = append(out.Dead, n.Node)
		} else if n.Role == "leader" || n.Role == "voter" {
			out.Voters++
		}
	}
	for _, v := range c.Vnodes {
		if !v.Led {
			out.Leaderless = append(out.Leaderless, v.Number)
		}
	}
	return out
}

// StatusLines returns all lines of `quire cluster status`.
func (c *Cluster) StatusLines() []any {
	lines := []any{c.Summary()}
	for _, h := range c.Unhealthy {
		lines = append(lines, UnhealthyTopic{"topic", h})
	}
	return lines
}

// ForCLI returns n as the command line prints it: missing attributes are {} instead of null.
func (n Node) ForCLI() Node {
	if n.Attributes == nil {
		n.Attributes = map[string]string{}
	}
	return n
}

// ForCLI returns g as the command line prints it.
func (g Group) ForCLI() Group {
	g.Missed, g.Retention = 0, nil
	return g
}

// ForCLI returns r as the command line prints it.
func (r Reader) ForCLI() Reader {
	r.Missed, r.Retention = 0, nil
	return r
}

// ForCLI returns q as the command line prints it, which is with sorted keys.
func (q Queue) ForCLI() (sorted map[string]any, err error) {
	q.Retention, q.QuotaError = nil, ""
	text, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // a float64 cannot hold every count
	err = decoder.Decode(&sorted)
	return sorted, err
}
