package api

import (
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// TopicMessage converts a topic to its message.
func TopicMessage(t *TopicInfo) *quirev1.Topic {
	return topicWith(t, &quirev1.TopicSettings{Values: t.Settings.Values()})
}

func topicWith(t *TopicInfo, settings *quirev1.TopicSettings) *quirev1.Topic {
	return &quirev1.Topic{
		Name:      t.Name,
		Type:      t.Type.String(),
		Settings:  settings,
		CreatedUs: int64(t.Created),
		Id:        t.ID.String(),
	}
}

// ClusterMessage converts the status of a cluster to its message.
func ClusterMessage(s *ClusterStatus) *quirev1.ClusterStatusResponse {
	m := &quirev1.ClusterStatusResponse{
		Cluster: s.Cluster, Led: s.Led, VotersWanted: uint32(s.VotersWanted),
		Topics: uint32(s.Topics), AilingTopics: uint32(s.UnhealthyTopics), Rebalancing: s.Rebalancing, Exposed: s.Exposed,
		Warnings: s.Warnings, Problems: s.Problems(), Usage: s.Usage, Bucket: s.Bucket,
	}
	for _, n := range s.Nodes {
		m.Nodes = append(m.Nodes, &quirev1.Node{
			Name: n.Name, Store: n.Store.String(), Listen: n.Listen, Http: n.HTTP, Peer: n.Peer, Kafka: n.Kafka, KafkaExternal: n.KafkaExternal,
			Attributes: n.Attributes, Alive: n.Alive, Fault: string(n.Fault), Role: n.Role.String(), DiskFull: n.DiskFull,
			Draining: n.Draining, Leads: n.Leads, Copies: n.Copies, CopyBytes: n.CopyBytes, Missing: n.Missing, MissingBytes: n.MissingBytes, Written: n.Written,
		})
	}
	for _, v := range s.Vnodes {
		m.Vnodes = append(m.Vnodes, &quirev1.Vnode{
			Number: uint32(v.Number), Parts: uint32(v.Parts), Topics: uint32(v.Topics), Ranges: uint32(v.Ranges),
			Led: v.Led, Splitting: v.Splitting, Leader: v.Leader, Voters: v.Voters,
		})
	}
	for _, h := range s.Unhealthy {
		m.Ailing = append(m.Ailing, &quirev1.TopicHealth{
			Topic: h.Topic, Ranges: uint32(h.Ranges), BlockedRanges: uint32(h.Blocked), ThinRanges: uint32(h.UnderReplicated),
			Segments: uint32(h.Segments), ThinSegments: uint32(h.UnderReplicatedSegments),
			Copies: uint32(h.Copies), CopiesWanted: uint32(h.Wanted),
			NarrowRanges: uint32(h.TooFewZones), Zones: uint32(h.Zones), ZonesWanted: uint32(h.ZonesWanted),
		})
	}
	return m
}

// DescriptionMessage converts the description of a topic to its message.
func DescriptionMessage(d *TopicDescription) *quirev1.DescribeTopicResponse {
	m := &quirev1.DescribeTopicResponse{
		Topic:  TopicMessage(&d.TopicInfo),
		Ranges: make([]*quirev1.Range, len(d.Ranges)),
	}
	if k := d.Keys; k != nil {
		m.KeyUsage = &quirev1.KeyUsage{LiveBytes: k.Live, DeadBytes: k.Dead, ReclaimableBytes: k.Reclaimable}
	}
	for i := range d.Ranges {
		r := &d.Ranges[i]
		segments := make([]*quirev1.Segment, len(r.Segments))
		for j, s := range r.Segments {
			segments[j] = &quirev1.Segment{
				Id: uint64(s.ID), Epoch: uint64(s.Epoch), StartOffset: uint64(s.Start), EndOffset: uint64(s.End),
				Sealed: s.Sealed, Bytes: s.Bytes, Nodes: s.Nodes, InBucket: s.InBucket, Released: s.Released,
			}
		}
		m.Ranges[i] = &quirev1.Range{
			Id: uint64(r.ID), FirstPosition: uint64(r.First), LastPosition: uint64(r.Last), Epoch: uint64(r.Epoch),
			StartOffset: uint64(r.Start), EndOffset: uint64(r.End), Records: r.Records, Bytes: r.Bytes,
			Segments: segments, ByLoad: r.ByLoad, Rate: r.Rate, HotKey: r.HotKey, HotPercent: uint32(r.HotPercent),
			Leader: r.Leader, Origin: r.Origin, CreatedUs: int64(r.Created), EndedUs: int64(r.Ended), Partition: r.Partition,
		}
		for _, id := range r.Parents {
			m.Ranges[i].Parents = append(m.Ranges[i].Parents, uint64(id))
		}
		for _, id := range r.Children {
			m.Ranges[i].Children = append(m.Ranges[i].Children, uint64(id))
		}
	}
	return m
}
