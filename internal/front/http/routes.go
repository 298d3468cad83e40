package httpfront

import (
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// route describes one API endpoint. The same table drives routing and the OpenAPI document.
type route struct {
	method, path string
	does         action
	// summary is the OpenAPI summary, without a final period.
	what  string
	query []param
	serve func(*request) error
	// multiTopic is set if the query names the topics, in which case the handler checks each of them.
	several bool
	// ignoreUnknownParams accepts unknown query parameters, as the Durable Streams protocol requires.
	open bool
	// conditional is set for a write whose handler evaluates If-Match and If-None-Match.
	conditional bool
	// requestBodies and responseBodies have one element per content type: an example value for JSON, or a
	// mediaType. They are empty if there is no body. status is the success status; zero means 200, or 204
	// without a body.
	takes, gives []any
	status       int

	parts []string // segments of path
	// succeeded counts the successful requests.
	succeeded prometheus.Counter
}

// param describes a query parameter.
type param struct {
	name, what string
	many       bool
}

// Query parameters shared by several routes.
var (
	byKey = []param{
		{name: "key", what: "the key, where it does not stand in the path"},
		{name: "key64", what: "the key in base64, for any bytes"},
	}
	byPrefix = param{name: "key-prefix", what: "only keys that begin with this"}
	living   = []param{
		{name: "ttl", what: "how long the key stays, such as 30m; 0 is for ever"},
		{name: "keep-ttl", what: "the key expires when it would have before"},
	}
	getting = append([]param{
		{name: "version", what: "the value that the key had in this version, as long as it is there"},
		{name: "read", what: "what the answer rests on: lease, quorum or stale-ok"},
		{name: "json", what: "the key as an object, with its version and times"},
		{name: "retained", what: "a watch begins with what is there"},
		resumes,
	}, byKey...)
	resumes = param{name: "last-event-id", what: "where server-sent events resume if the request has no Last-Event-ID header"}
	waits   = param{name: "wait", what: "how long to wait for a first record, at most 60s"}
)

// Path prefixes shared by several routes.
const (
	aTopic   = "/v1/topics/{topic}"
	aQueue   = aTopic + "/queues/{queue}"
	aGroup   = aTopic + "/groups/{group}"
	theDead  = aQueue + "/dead"
	aNode    = "/v1/cluster/nodes/{node}"
	someKeys = aTopic + "/keys"
)

// table returns all routes of the client API.
func table() []route {
	all := slices.Concat(ofRecords(), ofKeys(), ofQueues(), ofGroups(), ofStreams(), ofTopics(), ofTheCluster())
	for i := range all {
		all[i].parts = strings.Split(all[i].path[1:], "/")
	}
	return all
}

func ofRecords() []route {
	return []route{
		{
			method: http.MethodPost, path: aTopic + "/records", does: writes, conditional: true, serve: (*request).append,
			what:  "Append the body as the value of one record, byte for byte; or the lines of an application/x-ndjson body, each a record",
			takes: []any{anyValue, lineOf}, gives: []any{appended{}},
			query: append([]param{
				{name: "header", what: "a header of the record, as name=value", many: true},
				{name: "time", what: "the time of the record; now without it"},
				{name: "delay", what: "queues hand the record out after so long"},
			}, byKey...),
		},
		{
			method: http.MethodGet, path: aTopic + "/records", does: reads, serve: (*request).read,
			what:  "Read records as lines of JSON, the last of which has the cursor with which to go on; or follow them as server-sent events",
			gives: []any{lineOf, eventOf},
			query: append([]param{
				{name: "from", what: "start, end, a time, how long ago (90m, 7d), a cursor, or of one key the version of its last record that was read; start without it"},
				{name: "max", what: "at most so many records, up to 10000"},
				waits, byPrefix, resumes,
				{name: "raw", what: "events have the value alone as their data"},
			}, byKey...),
		},
		{
			method: http.MethodGet, path: "/v1/events", does: reads, several: true, serve: (*request).followSeveral, gives: []any{eventOf},
			what: "Follow the records of several topics as server-sent events, each with its topic",
			query: []param{
				{name: "topic", what: "a topic, up to 32 of them", many: true},
				{name: "from", what: "start, end, a time, or how long ago; start without it"},
				resumes,
			},
		},
		{
			method: http.MethodPost, path: "/v1/read-tokens", does: reads, serve: (*request).createReadToken,
			takes: []any{readTokenRequest{}}, gives: []any{readTokenResponse{}},
			what: "Create a short-lived token that can only read the named topics and streams, for use in a URL",
		},
	}
}

func ofKeys() []route {
	all := []route{
		{
			method: http.MethodGet, path: someKeys, does: reads, serve: (*request).keysOf, gives: []any{lineOf, eventOf},
			what: "List the keys of a cache or a counter in their order; or watch their changes as server-sent events; or get the one that the query names",
			query: append([]param{
				{name: "prefix", what: "only keys that begin with this"},
				{name: "max", what: "at most so many keys, up to 10000"},
				{name: "from", what: "the cursor of the page before"},
			}, getting...),
		},
		{
			method: http.MethodGet, path: someKeys + "/{key}", does: reads, serve: (*request).get, query: getting, gives: []any{anyValue, eventOf},
			what: "Get the value of a key as it is, or the sum of a counter; or watch it as server-sent events",
		},
	}
	for _, path := range []string{someKeys, someKeys + "/{key}"} {
		all = append(all,
			route{
				method: http.MethodPut, path: path, does: writes, conditional: true, serve: (*request).put, takes: []any{anyValue}, gives: []any{versioned{}},
				what: "Give a key of a cache the body as its value", query: append(living[:2:2], byKey...),
			},
			route{
				method: http.MethodDelete, path: path, does: writes, conditional: true, serve: (*request).remove,
				what: "Take the value of a key away, or a counter", query: byKey,
			},
			route{
				method: http.MethodPost, path: path + "/add", does: writes, conditional: true, serve: (*request).add, gives: []any{int64(0)},
				what:  "Add to a counter and get its sum",
				query: slices.Concat([]param{{name: "delta", what: "what is added, which may be negative; 1 without it"}}, living, byKey),
			},
			route{
				method: http.MethodPost, path: path + "/touch", does: writes, conditional: true, serve: (*request).touch, gives: []any{versioned{}},
				what: "Have a key expire at another time", query: append(living[:1:1], byKey...),
			},
		)
	}
	return all
}

func ofQueues() []route {
	return []route{
		{
			method: http.MethodPost, path: aQueue + "/claim", does: reads, serve: (*request).claim, gives: []any{lineOf},
			what: "Take records of a queue, which are handed out again if they are not settled in time",
			query: []param{
				{name: "max", what: "at most so many, up to 1000; 1 without it"},
				{name: "lease", what: "for how long they are the client's, 1s to 12h; 30s without it"},
				waits,
			},
		},
		{
			method: http.MethodPost, path: aQueue + "/settle", does: reads, serve: (*request).settle, takes: []any{settlement{}}, gives: []any{settled{}},
			what: "Say what became of records that were claimed, by their receipts",
		},
		{method: http.MethodGet, path: aTopic + "/queues", does: reads, serve: (*request).queues, gives: []any{lineOf}, what: "List the queues of a topic"},
		{method: http.MethodGet, path: aQueue, does: reads, serve: (*request).describeQueue, gives: []any{queueInfo{}}, what: "Say how a queue is doing"},
		{
			method: http.MethodPatch, path: aQueue, does: administers, serve: (*request).alterQueue, takes: []any{settingChanges{}}, gives: []any{changes{}},
			what: "Change settings of a queue: max_attempts, order, backoff",
		},
		{method: http.MethodDelete, path: aQueue, does: administers, serve: (*request).deleteQueue, what: "Forget a queue, with its dead letters"},
		{
			method: http.MethodGet, path: theDead, does: reads, serve: (*request).deadLetters, gives: []any{lineOf},
			what: "List the records that a queue has given up",
			query: []param{
				{name: "max", what: "at most so many, up to 1000; 100 without it"},
				{name: "from", what: "the cursor of the page before"},
			},
		},
		{
			method: http.MethodPost, path: theDead + "/redrive", does: writes, serve: (*request).redrive, takes: []any{letters{}}, gives: []any{settled{}},
			what: "Append dead letters to their topic again, each once",
		},
		{
			method: http.MethodPost, path: theDead + "/discard", does: writes, serve: (*request).discard, takes: []any{letters{}}, gives: []any{settled{}},
			what: "Throw dead letters away",
		},
	}
}

func ofGroups() []route {
	return []route{
		{
			method: http.MethodPost, path: aGroup + "/next", does: reads, serve: (*request).next, takes: []any{turn{}}, gives: []any{lineOf},
			what: "Read as a member of a group: commit what was done, and get more",
		},
		{
			method: http.MethodPost, path: aGroup + "/leave", does: reads, serve: (*request).leave, takes: []any{farewell{}},
			what: "Commit what was done, and leave the group",
		},
		{
			method: http.MethodPost, path: aGroup + "/heartbeat", does: reads, serve: (*request).heartbeat, takes: []any{heartbeat{}},
			what: "Keep a member's session alive while it works on a batch, without committing",
		},
		{method: http.MethodGet, path: aTopic + "/groups", does: reads, serve: (*request).groups, gives: []any{lineOf}, what: "List the groups of a topic"},
		{
			method: http.MethodGet, path: aGroup, does: reads, serve: (*request).describeGroup, gives: []any{groupInfo{}},
			what: "Say who the members of a group are, and how far they are behind",
		},
		{
			method: http.MethodPost, path: aGroup + "/reset", does: administers, serve: (*request).resetGroup, takes: []any{place{}}, gives: []any{cursorInfo{}},
			what: "Move a group to another place, forward or back",
		},
		{method: http.MethodDelete, path: aGroup, does: administers, serve: (*request).deleteGroup, what: "Forget a group"},
	}
}

func ofStreams() []route {
	streams := []route{
		{
			method: http.MethodPut, does: writes, serve: (*request).createStream, status: http.StatusCreated, takes: []any{anyValue}, gives: []any{anyValue},
			what: "Create a stream of the protocol Durable Streams, with the body as its first data",
		},
		{
			method: http.MethodPost, does: writes, serve: (*request).appendToStream, takes: []any{anyValue},
			what: "Append the body to a stream, or close it with Stream-Closed: true",
		},
		{
			method: http.MethodGet, does: reads, serve: (*request).readStream, gives: []any{anyValue, eventOf},
			what: "Read a stream from an offset on, and wait for more",
			query: []param{
				{name: "offset", what: "a Stream-Next-Offset, -1 for the start, or now for the end", many: true},
				{name: "live", what: "long-poll waits for data, sse follows them as server-sent events"},
				{name: "cursor", what: "the Stream-Cursor of the answer before, which keeps caches apart"},
				{name: "encoding", what: "base64 makes server-sent events of a text stream carry its exact bytes, including carriage returns"},
			},
		},
		{method: http.MethodDelete, does: writes, serve: (*request).deleteStream, what: "Delete a stream"},
	}
	for i := range streams {
		streams[i].path, streams[i].open, streams[i].conditional = "/v1/stream/{stream}", true, true
	}
	return streams
}

func ofTopics() []route {
	return []route{
		{method: http.MethodGet, path: "/v1/topics", does: reads, serve: (*request).listTopics, gives: []any{lineOf}, what: "List the topics"},
		{method: http.MethodGet, path: aTopic, does: reads, serve: (*request).describeTopic, gives: []any{topicDetail{}}, what: "Show a topic as an operator sees it"},
		{
			method: http.MethodPut, path: aTopic, does: administers, conditional: true, serve: (*request).createTopic, takes: []any{creation{}}, gives: []any{topicInfo{}},
			what: "Create a topic, or find the one that is there as it is asked for", status: http.StatusCreated,
		},
		{
			method: http.MethodPatch, path: aTopic, does: administers, serve: (*request).alterTopic, takes: []any{settingChanges{}}, gives: []any{topicInfo{}},
			what: "Change settings of a topic",
		},
		{
			method: http.MethodDelete, path: aTopic, does: administers, serve: (*request).deleteTopic, what: "Delete a topic and its records",
			query: []param{{name: "confirm", what: "the name of the topic once more"}},
		},
		{
			method: http.MethodPost, path: aTopic + "/split", does: administers, serve: (*request).splitTopic, query: byKey,
			what: "Split a range of a topic in two: where the key is, or the largest",
		},
		{method: http.MethodPost, path: aTopic + "/merge", does: administers, serve: (*request).mergeTopic, what: "Merge the two neighbouring ranges that have least"},
		{method: http.MethodPost, path: aTopic + "/reassign", does: administers, serve: (*request).reassignTopic, what: "Begin new segments where they are placed today"},
		{method: http.MethodPost, path: aTopic + "/compact", does: administers, serve: (*request).compactTopic, what: "Have a cache or a counter compacted now"},
	}
}

func ofTheCluster() []route {
	return []route{
		{method: http.MethodGet, path: "/v1/cluster", does: reads, serve: (*request).describeCluster, gives: []any{clusterInfo{}}, what: "Say how the nodes and the copies of all topics are"},
		{method: http.MethodDelete, path: aNode, does: administers, serve: (*request).removeNode, what: "Give up a node that is dead and will not come back"},
		{method: http.MethodPost, path: aNode + "/drain", does: administers, serve: (*request).drainNode, what: "Have a node give away what it leads and holds"},
		{method: http.MethodPost, path: aNode + "/undrain", does: administers, serve: (*request).fillNode, what: "Have a node that was drained take part again"},
		{
			method: http.MethodPost, path: "/v1/cluster/rebalance", does: administers, serve: (*request).rebalance,
			what: "Move sealed segments to where new ones would be", query: []param{{name: "stop", what: "stop doing so"}},
		},
		{
			method: http.MethodPost, path: "/v1/cluster/vnodes/grow", does: administers, serve: (*request).growVnodes,
			what: "Split the largest vnodes until there are so many", query: []param{{name: "to", what: "how many"}},
		},
		{method: http.MethodPost, path: "/v1/cluster/vnodes/{vnode}/split", does: administers, serve: (*request).splitVnode, what: "Have a new vnode take half of the topics of one"},
		{method: http.MethodGet, path: "/v1/errors/{code}", does: reads, serve: (*request).describeError, gives: []any{map[string]any{}}, what: "Explain the code of an error"},
		{method: http.MethodGet, path: "/v1/openapi.json", does: reads, serve: (*request).describeAll, gives: []any{map[string]any{}}, what: "This document"},
	}
}
