package kafka

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// request is a row of the table of requests.
type request struct {
	key                    kmsg.Key
	minVersion, maxVersion int16
	// handle fills in the response. If it returns an error, the response is replaced by one that has the error's code
	// for every topic, partition or group of the request.
	handle handler
	// stream is set in place of handle if the request reads its own body. It must set call.run.
	stream func(*call, *frameReader) error
	// codes selects the error codes that clients expect from this request. The default is topicCodes.
	codes *errorCodes
	// longPoll is set if the request can wait for a long time. See call.ctx.
	longPoll bool
	// beforeLogin is set if a client may send the request before it has logged in.
	beforeLogin bool

	shape shape
}

func (r *request) supports(version int16) bool {
	return version >= r.minVersion && version <= r.maxVersion
}

type handler func(*call, kmsg.Request, kmsg.Response) error

// bind adapts a function for one kind of request.
func bind[Req kmsg.Request, Resp kmsg.Response](f func(*call, Req, Resp) error) handler {
	return func(k *call, req kmsg.Request, resp kmsg.Response) error { return f(k, req.(Req), resp.(Resp)) }
}

// requestTable holds the requests that the server advertises.
type requestTable map[kmsg.Key]*request

// newRequestTable returns the versions of Kafka 2.8. Metadata, Fetch, FindCoordinator and OffsetFetch also have the
// versions of Kafka 3.1, without which some clients do not work.
func newRequestTable() requestTable {
	rows := []request{
		// Versions 0 to 2 carry old message formats, which are rejected. librdkafka compresses only if they are advertised.
		{key: kmsg.Produce, maxVersion: 9, stream: readProduce, codes: produceCodes},
		{key: kmsg.Fetch, minVersion: 4, maxVersion: 13, handle: bind(fetch), longPoll: true},
		{key: kmsg.ListOffsets, maxVersion: 7, handle: bind(listOffsets)},
		{key: kmsg.OffsetForLeaderEpoch, maxVersion: 4, handle: bind(offsetForLeaderEpoch)},
		{key: kmsg.Metadata, maxVersion: 12, handle: bind(metadata), codes: metadataCodes},
		{key: kmsg.DescribeCluster, handle: bind(describeCluster), codes: adminCodes},
		{key: kmsg.DescribeLogDirs, maxVersion: 2, handle: bind(describeLogDirs), codes: adminCodes},
		{key: kmsg.CreateTopics, maxVersion: 7, handle: bind(createTopics), codes: adminCodes},
		{key: kmsg.DeleteTopics, maxVersion: 6, handle: bind(deleteTopics), codes: adminCodes},
		{key: kmsg.CreatePartitions, maxVersion: 3, handle: bind(createPartitions), codes: adminCodes},
		{key: kmsg.DeleteRecords, maxVersion: 2, handle: bind(deleteRecords)},
		{key: kmsg.DescribeConfigs, maxVersion: 4, handle: bind(describeConfigs), codes: adminCodes},
		{key: kmsg.AlterConfigs, maxVersion: 2, handle: bind(alterConfigs), codes: adminCodes},
		{key: kmsg.IncrementalAlterConfigs, maxVersion: 1, handle: bind(incrementalAlterConfigs), codes: adminCodes},
		{key: kmsg.ApiVersions, maxVersion: 3, handle: bind(apiVersions), beforeLogin: true},
		{key: kmsg.SASLHandshake, maxVersion: 1, handle: bind(saslHandshake), beforeLogin: true},
		{key: kmsg.SASLAuthenticate, maxVersion: 2, handle: bind(saslAuthenticate), beforeLogin: true},
	}
	rows = slices.Concat(rows, accessRequests(), placementRequests())
	table := requestTable{}
	for _, row := range slices.Concat(rows, groupRequests(), txnRequests()) {
		row.shape = parseShape(shapes[row.key])
		table[row.key] = &row
	}
	return table
}

// lookup returns the row of a key. The row of a request that is not advertised supports no version.
func (t requestTable) lookup(key kmsg.Key) *request {
	if row := t[key]; row != nil {
		return row
	}
	return &request{key: key, maxVersion: -1}
}

// shapes has the shape of each request that is decoded by kmsg, up to the newest version that is served.
var shapes = map[kmsg.Key]string{
	kmsg.DescribeACLs:                 "1 s 1@1 s s 2",
	kmsg.CreateACLs:                   "[1 s 1@1 s s 2]",
	kmsg.DeleteACLs:                   "[1 s 1@1 s s 2]",
	kmsg.DescribeClientQuotas:         "[s 1 s] 1",
	kmsg.AlterClientQuotas:            "[[s s] [s 9]] 1",
	kmsg.DescribeUserSCRAMCredentials: "[s]",
	kmsg.AlterUserSCRAMCredentials:    "[s 1] [s 5 b b]",
	kmsg.CreateDelegationToken:        "[s s] 8",
	kmsg.RenewDelegationToken:         "b 8",
	kmsg.ExpireDelegationToken:        "b 8",
	kmsg.DescribeDelegationToken:      "[s s]",
	kmsg.ElectLeaders:                 "1@1 [s (4)] 4",
	kmsg.AlterPartitionAssignments:    "4 [s [4 (4)]]",
	kmsg.ListPartitionReassignments:   "4 [s (4)]",
	kmsg.AlterReplicaLogDirs:          "[s [s (4)]]",

	kmsg.Fetch:                   "12 4@3 1@4 8@7 [s@0-12 16@13 [4 4@9 8 4@12 8@5 4]] [s@0-12 16@13 (4)]@7 s@11",
	kmsg.ListOffsets:             "4 1@2 [s [4 4@4 8 4@0-0]]",
	kmsg.OffsetForLeaderEpoch:    "4@3 [s [4 4@2 4]]",
	kmsg.Metadata:                "[16@10 s] 1@4 1@8-10 1@8",
	kmsg.OffsetCommit:            "s 4@1 s@1 s@7 8@2-4 [s [12 8@1-1 4@6 s]]",
	kmsg.OffsetFetch:             "s@0-7 [s (4)]@0-7 [s s@9 4@9 [s (4)]]@8 1@7",
	kmsg.FindCoordinator:         "s@0-3 1@1 (s)@4",
	kmsg.JoinGroup:               "s 4 4@1 s s@5 s [s b]",
	kmsg.Heartbeat:               "s 4 s s@3",
	kmsg.LeaveGroup:              "s s@0-2 [s s]@3",
	kmsg.SyncGroup:               "s 4 s s@3 s@5 s@5 [s b]",
	kmsg.DescribeGroups:          "(s) 1@3",
	kmsg.ListGroups:              "(s)@4 (s)@5",
	kmsg.TxnOffsetCommit:         "s s 10 4@3 s@3 s@3 [s [12 4@2 s]]",
	kmsg.ConsumerGroupHeartbeat:  "s s 4 s s 4 (s) s@1 s [16 (4)]",
	kmsg.ConsumerGroupDescribe:   "(s) 1",
	kmsg.SASLHandshake:           "s",
	kmsg.ApiVersions:             "s@3 s@3",
	kmsg.CreateTopics:            "[s 6 [4 (4)] [s s]] 4 1@1",
	kmsg.DeleteTopics:            "(s)@0-5 [s 16]@6 4",
	kmsg.DeleteRecords:           "[s [12]] 4",
	kmsg.InitProducerID:          "s 4 10@3",
	kmsg.AddPartitionsToTxn:      "s 10 [s (4)]",
	kmsg.AddOffsetsToTxn:         "s 10 s",
	kmsg.EndTxn:                  "s 11",
	kmsg.WriteTxnMarkers:         "[11 [s (4)] 4]",
	kmsg.DescribeProducers:       "[s (4)]",
	kmsg.DescribeTransactions:    "(s)",
	kmsg.ListTransactions:        "(s) (8) 8@1",
	kmsg.DescribeConfigs:         "[1 s (s)] 1@1 1@3",
	kmsg.AlterConfigs:            "[1 s [s s]] 1",
	kmsg.SASLAuthenticate:        "b",
	kmsg.CreatePartitions:        "[s 4 [(4)]] 5",
	kmsg.DeleteGroups:            "(s)",
	kmsg.IncrementalAlterConfigs: "[1 s [s 1 s]] 1",
	kmsg.DescribeCluster:         "1",
	kmsg.DescribeLogDirs:         "[s (4)]",
	kmsg.OffsetDelete:            "s [s [4]]",
}

// versions lists the versions of all requests, ordered by key.
func (t requestTable) versions() (list []kmsg.ApiVersionsResponseApiKey) {
	for _, key := range slices.Sorted(maps.Keys(t)) {
		list = append(list, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: t[key].minVersion, MaxVersion: t[key].maxVersion})
	}
	return list
}

func apiVersions(k *call, req *kmsg.ApiVersionsRequest, resp *kmsg.ApiVersionsResponse) error {
	library := req.ClientSoftwareName
	if library != "" {
		library += " " + req.ClientSoftwareVersion
	}
	k.conn.client.SetSoftware(k.clientID, library)
	resp.ApiKeys = k.srv.requests.versions()
	return nil
}
