package kafka

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

const (
	// partitionMetadataBytes is the memory for one partition in a Metadata response, decoded and encoded.
	partitionMetadataBytes = 256
	// maxAutoCreations limits the topics that one Metadata request creates. The client asks again for the others.
	maxAutoCreations = 16
	// firstMetadataByID is the first version of Metadata that can ask for a topic by its ID.
	firstMetadataByID = 12
)

// brokers returns the nodes that clients can use, each with its address on the client's listener.
func (k *call) brokers() api.KafkaBrokers {
	b := k.session.Kafka().Brokers()
	b.Nodes = slices.Clone(b.Nodes)
	for i := range b.Nodes {
		if b.Nodes[i].ID == b.Self {
			b.Nodes[i].Address = k.srv.address(k.conn.listener)
		}
	}
	return b
}

// hostPort splits the address of a node, which that node has validated.
func hostPort(address string) (string, int32) {
	host, port, _ := net.SplitHostPort(address)
	n, _ := strconv.ParseUint(port, 10, 16)
	return host, int32(n)
}

func metadata(k *call, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) error {
	topics, err := requestedTopics(k, req, resp)
	if err != nil {
		return err
	}
	if err := k.reserveResponse(countPartitions(topics) * partitionMetadataBytes); err != nil {
		return err
	}
	for i := range topics {
		resp.Topics = append(resp.Topics, topicMetadata(k, &topics[i]))
	}
	for i := 0; req.IncludeTopicAuthorizedOperations && i < len(resp.Topics); i++ {
		if t := &resp.Topics[i]; t.Topic != nil {
			t.AuthorizedOperations = topicOperations(k, *t.Topic)
		}
	}
	cluster := k.cluster(req.IncludeClusterAuthorizedOperations)
	resp.ClusterID, resp.ControllerID, resp.AuthorizedOperations = &cluster.ClusterID, cluster.ControllerID, cluster.ClusterAuthorizedOperations
	for _, b := range cluster.Brokers {
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	return nil
}

func describeCluster(k *call, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) error {
	*resp = k.cluster(req.IncludeClusterAuthorizedOperations)
	resp.Version = req.Version
	return nil
}

// cluster describes the cluster and its nodes.
func (k *call) cluster(withOperations bool) kmsg.DescribeClusterResponse {
	brokers, out := k.brokers(), kmsg.NewDescribeClusterResponse()
	// Every node can change topics, and this one is known to be reachable.
	out.ClusterID, out.ControllerID = cmp.Or(brokers.Cluster, "quire"), brokers.Self
	if withOperations {
		out.ClusterAuthorizedOperations = describeOperations | 1<<kmsg.ACLOperationIdempotentWrite
		if k.session.Kafka().Administers() {
			out.ClusterAuthorizedOperations |= adminOperations
		}
	}
	for _, n := range slices.Concat(brokers.Nodes, brokers.Departing) {
		b := kmsg.DescribeClusterResponseBroker{NodeID: n.ID, Rack: orNull(n.Zone)}
		b.Host, b.Port = hostPort(n.Address)
		out.Brokers = append(out.Brokers, b)
	}
	return out
}

// describeOperations is the set of ACL operations that any permission implies.
const describeOperations = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs

// adminOperations is the set of the remaining ACL operations on a cluster.
const adminOperations = 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs | 1<<kmsg.ACLOperationClusterAction

// topicOperations returns the client's permissions on a topic as a set of ACL operations.
func topicOperations(k *call, topic string) (set int32) {
	for p, operations := range [...]int32{
		api.MayDescribe: describeOperations,
		api.MayRead:     1 << kmsg.ACLOperationRead,
		api.MayWrite:    1 << kmsg.ACLOperationWrite,
		api.MayManage:   1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlter | 1<<kmsg.ACLOperationAlterConfigs,
	} {
		if k.session.Kafka().Allows(api.Permission(p), topic) {
			set |= operations
		}
	}
	return set
}

// requestedTopics returns the topics of a request, each once. It adds those that it cannot return to the response, with their errors.
func requestedTopics(k *call, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) (topics []api.KafkaTopic, err error) {
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		topics, err = k.session.Kafka().Topics(k.ctx)
		return slices.DeleteFunc(topics, func(t api.KafkaTopic) bool { return checkStateTopic(k, t.Name) != nil }), err
	}
	mayCreate := k.srv.cfg.AutoCreatePartitions > 0 && (req.Version < 4 || req.AllowAutoTopicCreation)
	seen, creations := map[string]bool{}, 0
	for asked := range distinct(req.Topics, func(t *kmsg.MetadataRequestTopic) topicKey { return topicKey{orEmpty(t.Topic), t.TopicID} }) {
		if req.Version >= firstMetadataByID && asked.TopicID != [16]byte{} {
			name, ok := k.session.Kafka().TopicName(asked.TopicID)
			if asked.Topic = &name; !ok {
				failed := kmsg.NewMetadataResponseTopic()
				failed.TopicID, failed.ErrorCode = asked.TopicID, k.errorCode(kerr.UnknownTopicID)
				resp.Topics = append(resp.Topics, failed)
				continue
			}
		}
		if asked.Topic == nil {
			return nil, newError(kerr.InvalidRequest, "a Metadata request must name its topics, or from version %d on give their IDs", firstMetadataByID)
		}
		name := *asked.Topic
		if seen[name] {
			continue
		}
		seen[name] = true
		t, err := k.session.Kafka().Topic(name)
		err = cmp.Or(checkStateTopic(k, name), err)
		if status.CodeOf(err) == status.TopicNotFound && strings.Contains(name, "/") {
			err = kerr.InvalidTopicException // no Kafka client can create it, so a producer must not wait for it
		}
		if mayCreate && status.CodeOf(err) == status.TopicNotFound {
			if creations++; creations <= maxAutoCreations {
				t, err = autoCreate(k, name)
			}
		}
		if err == nil {
			topics = append(topics, t)
			continue
		}
		failed := kmsg.NewMetadataResponseTopic()
		failed.Topic, failed.ErrorCode = asked.Topic, k.errorCode(err)
		resp.Topics = append(resp.Topics, failed)
	}
	return topics, nil
}

func autoCreate(k *call, name string) (api.KafkaTopic, error) {
	_, err := createTopic(k, &kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}, false)
	if err != nil && status.CodeOf(err) != status.TopicExists {
		return api.KafkaTopic{}, err
	}
	return k.session.Kafka().Topic(name)
}

func topicMetadata(k *call, t *api.KafkaTopic) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = &t.Name, t.ID
	out.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i, p := range t.Partitions {
		out.Partitions[i] = kmsg.MetadataResponseTopicPartition{
			Partition: int32(i), Leader: p.Leader, LeaderEpoch: k.visibleEpoch(p.Epoch), Replicas: p.Replicas, ISR: p.InSync,
		}
	}
	return out
}
