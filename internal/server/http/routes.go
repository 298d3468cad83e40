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
	access       action
	// summary is the OpenAPI summary, without a final period.
	summary string
	query   []param
	serve   func(*request) error
	// multiTopic is set if the query names the topics, in which case the handler checks each of them.
	multiTopic bool
	// ignoreUnknownParams accepts unknown query parameters, as the Durable Streams protocol requires.
	ignoreUnknownParams bool
	// conditional is set for a write whose handler evaluates If-Match and If-None-Match.
	conditional bool
	// requestBodies and responseBodies have one element per content type: an example value for JSON, or a
	// mediaType. They are empty if there is no body. status is the success status; zero means 200, or 204
	// without a body.
	requestBodies, responseBodies []any
	status                        int

	parts []string // segments of path
	// succeeded counts the successful requests.
	succeeded prometheus.Counter
}

// param describes a query parameter.
type param struct {
	name, description string
	repeatable        bool
}

// Query parameters shared by several routes.
var (
	keyParams = []param{
		{name: "key", description: "the key, where it does not stand in the path"},
		{name: "key64", description: "the key in base64, for any bytes"},
	}
	prefixParam = param{name: "key-prefix", description: "only keys that begin with this"}
	ttlParams   = []param{
		{name: "ttl", description: "how long the key stays, such as 30m; 0 is for ever"},
		{name: "keep-ttl", description: "the key expires when it would have before"},
	}
	getParams = append([]param{
		{name: "version", description: "the value that the key had in this version, as long as it is there"},
		{name: "read", description: "what the answer rests on: lease, quorum or stale-ok"},
		{name: "json", description: "the key as an object, with its version and times"},
		{name: "retained", description: "a watch begins with what is there"},
		resumeParam,
	}, keyParams...)
	resumeParam = param{name: "last-event-id", description: "where server-sent events resume if the request has no Last-Event-ID header"}
	waitParam   = param{name: "wait", description: "how long to wait for a first record, at most 60s"}
)

// Path prefixes shared by several routes.
const (
	topicPath       = "/v1/topics/{topic}"
	queuePath       = topicPath + "/queues/{queue}"
	groupPath       = topicPath + "/groups/{group}"
	deadLettersPath = queuePath + "/dead"
	nodePath        = "/v1/cluster/nodes/{node}"
	keysPath        = topicPath + "/keys"
)

// table returns all routes of the client API.
func table() []route {
	all := slices.Concat(recordRoutes(), keyRoutes(), queueRoutes(), groupRoutes(), streamRoutes(), topicRoutes(), clusterRoutes())
	for i := range all {
		all[i].parts = strings.Split(all[i].path[1:], "/")
	}
	return all
}

func recordRoutes() []route {
	return []route{
		{
			method: http.MethodPost, path: topicPath + "/records", access: writes, conditional: true, serve: (*request).append,
			summary:       "Append the body as the value of one record, byte for byte; or the lines of an application/x-ndjson body, each a record",
			requestBodies: []any{anyValue, lineOf}, responseBodies: []any{appendResponse{}},
			query: append([]param{
				{name: "header", description: "a header of the record, as name=value", repeatable: true},
				{name: "time", description: "the time of the record; now without it"},
				{name: "delay", description: "queues hand the record out after so long"},
			}, keyParams...),
		},
		{
			method: http.MethodGet, path: topicPath + "/records", access: reads, serve: (*request).read,
			summary:        "Read records as lines of JSON, the last of which has the cursor with which to go on; or follow them as server-sent events",
			responseBodies: []any{lineOf, eventOf},
			query: append([]param{
				{name: "from", description: "start, end, a time, how long ago (90m, 7d), a cursor, or of one key the version of its last record that was read; start without it"},
				{name: "max", description: "at most so many records, up to 10000"},
				waitParam, prefixParam, resumeParam,
				{name: "raw", description: "events have the value alone as their data"},
			}, keyParams...),
		},
		{
			method: http.MethodGet, path: "/v1/events", access: reads, multiTopic: true, serve: (*request).followSeveral, responseBodies: []any{eventOf},
			summary: "Follow the records of several topics as server-sent events, each with its topic",
			query: []param{
				{name: "topic", description: "a topic, up to 32 of them", repeatable: true},
				{name: "from", description: "start, end, a time, or how long ago; start without it"},
				resumeParam,
			},
		},
		{
			method: http.MethodPost, path: "/v1/read-tokens", access: reads, serve: (*request).createReadToken,
			requestBodies: []any{readTokenRequest{}}, responseBodies: []any{readTokenResponse{}},
			summary: "Create a short-lived token that can only read the named topics and streams, for use in a URL",
		},
	}
}

func keyRoutes() []route {
	all := []route{
		{
			method: http.MethodGet, path: keysPath, access: reads, serve: (*request).getKeys, responseBodies: []any{lineOf, eventOf},
			summary: "List the keys of a cache or a counter in their order; or watch their changes as server-sent events; or get the one that the query names",
			query: append([]param{
				{name: "prefix", description: "only keys that begin with this"},
				{name: "max", description: "at most so many keys, up to 10000"},
				{name: "from", description: "the cursor of the page before"},
			}, getParams...),
		},
		{
			method: http.MethodGet, path: keysPath + "/{key}", access: reads, serve: (*request).get, query: getParams, responseBodies: []any{anyValue, eventOf},
			summary: "Get the value of a key as it is, or the sum of a counter; or watch it as server-sent events",
		},
	}
	for _, path := range []string{keysPath, keysPath + "/{key}"} {
		all = append(all,
			route{
				method: http.MethodPut, path: path, access: writes, conditional: true, serve: (*request).put, requestBodies: []any{anyValue}, responseBodies: []any{versionResponse{}},
				summary: "Give a key of a cache the body as its value", query: append(ttlParams[:2:2], keyParams...),
			},
			route{
				method: http.MethodDelete, path: path, access: writes, conditional: true, serve: (*request).remove,
				summary: "Take the value of a key away, or a counter", query: keyParams,
			},
			route{
				method: http.MethodPost, path: path + "/add", access: writes, conditional: true, serve: (*request).add, responseBodies: []any{int64(0)},
				summary: "Add to a counter and get its sum",
				query:   slices.Concat([]param{{name: "delta", description: "what is added, which may be negative; 1 without it"}}, ttlParams, keyParams),
			},
			route{
				method: http.MethodPost, path: path + "/touch", access: writes, conditional: true, serve: (*request).touch, responseBodies: []any{versionResponse{}},
				summary: "Have a key expire at another time", query: append(ttlParams[:1:1], keyParams...),
			},
		)
	}
	return all
}

func queueRoutes() []route {
	return []route{
		{
			method: http.MethodPost, path: queuePath + "/claim", access: reads, serve: (*request).claim, responseBodies: []any{lineOf},
			summary: "Take records of a queue, which are handed out again if they are not settled in time",
			query: []param{
				{name: "max", description: "at most so many, up to 1000; 1 without it"},
				{name: "lease", description: "for how long they are the client's, 1s to 12h; 30s without it"},
				waitParam,
			},
		},
		{
			method: http.MethodPost, path: queuePath + "/settle", access: reads, serve: (*request).settle, requestBodies: []any{settleRequest{}}, responseBodies: []any{settleResponse{}},
			summary: "Say what became of records that were claimed, by their receipts",
		},
		{method: http.MethodGet, path: topicPath + "/queues", access: reads, serve: (*request).queues, responseBodies: []any{lineOf}, summary: "List the queues of a topic"},
		{method: http.MethodGet, path: queuePath, access: reads, serve: (*request).describeQueue, responseBodies: []any{queueInfo{}}, summary: "Say how a queue is doing"},
		{
			method: http.MethodPatch, path: queuePath, access: administers, serve: (*request).alterQueue, requestBodies: []any{settingChanges{}}, responseBodies: []any{settingsResponse{}},
			summary: "Change settings of a queue: max_attempts, order, backoff",
		},
		{method: http.MethodDelete, path: queuePath, access: administers, serve: (*request).deleteQueue, summary: "Forget a queue, with its dead letters"},
		{
			method: http.MethodGet, path: deadLettersPath, access: reads, serve: (*request).deadLetters, responseBodies: []any{lineOf},
			summary: "List the records that a queue has given up",
			query: []param{
				{name: "max", description: "at most so many, up to 1000; 100 without it"},
				{name: "from", description: "the cursor of the page before"},
			},
		},
		{
			method: http.MethodPost, path: deadLettersPath + "/redrive", access: writes, serve: (*request).redrive, requestBodies: []any{deadLetterIDs{}}, responseBodies: []any{settleResponse{}},
			summary: "Append dead letters to their topic again, each once",
		},
		{
			method: http.MethodPost, path: deadLettersPath + "/discard", access: writes, serve: (*request).discard, requestBodies: []any{deadLetterIDs{}}, responseBodies: []any{settleResponse{}},
			summary: "Throw dead letters away",
		},
	}
}

func groupRoutes() []route {
	return []route{
		{
			method: http.MethodPost, path: groupPath + "/next", access: reads, serve: (*request).next, requestBodies: []any{nextRequest{}}, responseBodies: []any{lineOf},
			summary: "Read as a member of a group: commit what was done, and get more",
		},
		{
			method: http.MethodPost, path: groupPath + "/leave", access: reads, serve: (*request).leave, requestBodies: []any{leaveRequest{}},
			summary: "Commit what was done, and leave the group",
		},
		{
			method: http.MethodPost, path: groupPath + "/heartbeat", access: reads, serve: (*request).heartbeat, requestBodies: []any{heartbeat{}},
			summary: "Keep a member's session alive while it works on a batch, without committing",
		},
		{method: http.MethodGet, path: topicPath + "/groups", access: reads, serve: (*request).groups, responseBodies: []any{lineOf}, summary: "List the groups of a topic"},
		{
			method: http.MethodGet, path: groupPath, access: reads, serve: (*request).describeGroup, responseBodies: []any{groupInfo{}},
			summary: "Say who the members of a group are, and how far they are behind",
		},
		{
			method: http.MethodPost, path: groupPath + "/reset", access: administers, serve: (*request).resetGroup, requestBodies: []any{resetRequest{}}, responseBodies: []any{cursorInfo{}},
			summary: "Move a group to another place, forward or back",
		},
		{method: http.MethodDelete, path: groupPath, access: administers, serve: (*request).deleteGroup, summary: "Forget a group"},
	}
}

func streamRoutes() []route {
	streams := []route{
		{
			method: http.MethodPut, access: writes, serve: (*request).createStream, status: http.StatusCreated, requestBodies: []any{anyValue}, responseBodies: []any{anyValue},
			summary: "Create a stream of the protocol Durable Streams, with the body as its first data",
		},
		{
			method: http.MethodPost, access: writes, serve: (*request).appendToStream, requestBodies: []any{anyValue},
			summary: "Append the body to a stream, or close it with Stream-Closed: true",
		},
		{
			method: http.MethodGet, access: reads, serve: (*request).readStream, responseBodies: []any{anyValue, eventOf},
			summary: "Read a stream from an offset on, and wait for more",
			query: []param{
				{name: "offset", description: "a Stream-Next-Offset, -1 for the start, or now for the end", repeatable: true},
				{name: "live", description: "long-poll waits for data, sse follows them as server-sent events"},
				{name: "cursor", description: "the Stream-Cursor of the answer before, which keeps caches apart"},
				{name: "encoding", description: "base64 makes server-sent events of a text stream carry its exact bytes, including carriage returns"},
			},
		},
		{method: http.MethodDelete, access: writes, serve: (*request).deleteStream, summary: "Delete a stream"},
	}
	for i := range streams {
		streams[i].path, streams[i].ignoreUnknownParams, streams[i].conditional = "/v1/stream/{stream}", true, true
	}
	return streams
}

func topicRoutes() []route {
	return []route{
		{method: http.MethodGet, path: "/v1/topics", access: reads, serve: (*request).listTopics, responseBodies: []any{lineOf}, summary: "List the topics"},
		{method: http.MethodGet, path: topicPath, access: reads, serve: (*request).describeTopic, responseBodies: []any{topicDetail{}}, summary: "Show a topic as an operator sees it"},
		{
			method: http.MethodPut, path: topicPath, access: administers, conditional: true, serve: (*request).createTopic, requestBodies: []any{createTopicRequest{}}, responseBodies: []any{topicInfo{}},
			summary: "Create a topic, or find the one that is there as it is asked for", status: http.StatusCreated,
		},
		{
			method: http.MethodPatch, path: topicPath, access: administers, serve: (*request).alterTopic, requestBodies: []any{settingChanges{}}, responseBodies: []any{topicInfo{}},
			summary: "Change settings of a topic",
		},
		{
			method: http.MethodDelete, path: topicPath, access: administers, serve: (*request).deleteTopic, summary: "Delete a topic and its records",
			query: []param{{name: "confirm", description: "the name of the topic once more"}},
		},
		{
			method: http.MethodPost, path: topicPath + "/split", access: administers, serve: (*request).splitTopic, query: keyParams,
			summary: "Split a range of a topic in two: where the key is, or the largest",
		},
		{method: http.MethodPost, path: topicPath + "/merge", access: administers, serve: (*request).mergeTopic, summary: "Merge the two neighbouring ranges that have least"},
		{method: http.MethodPost, path: topicPath + "/reassign", access: administers, serve: (*request).reassignTopic, summary: "Begin new segments where they are placed today"},
		{method: http.MethodPost, path: topicPath + "/compact", access: administers, serve: (*request).compactTopic, summary: "Have a cache or a counter compacted now"},
	}
}

func clusterRoutes() []route {
	return []route{
		{method: http.MethodGet, path: "/v1/cluster", access: reads, serve: (*request).describeCluster, responseBodies: []any{clusterInfo{}}, summary: "Say how the nodes and the copies of all topics are"},
		{method: http.MethodDelete, path: nodePath, access: administers, serve: (*request).removeNode, summary: "Give up a node that is dead and will not come back"},
		{method: http.MethodPost, path: nodePath + "/drain", access: administers, serve: (*request).drainNode, summary: "Have a node give away what it leads and holds"},
		{method: http.MethodPost, path: nodePath + "/undrain", access: administers, serve: (*request).undrainNode, summary: "Have a node that was drained take part again"},
		{
			method: http.MethodPost, path: "/v1/cluster/rebalance", access: administers, serve: (*request).rebalance,
			summary: "Move sealed segments to where new ones would be", query: []param{{name: "stop", description: "stop doing so"}},
		},
		{
			method: http.MethodPost, path: "/v1/cluster/vnodes/grow", access: administers, serve: (*request).growVnodes,
			summary: "Split the largest vnodes until there are so many", query: []param{{name: "to", description: "how many"}},
		},
		{method: http.MethodPost, path: "/v1/cluster/vnodes/{vnode}/split", access: administers, serve: (*request).splitVnode, summary: "Have a new vnode take half of the topics of one"},
		{method: http.MethodGet, path: "/v1/errors/{code}", access: reads, serve: (*request).describeError, responseBodies: []any{map[string]any{}}, summary: "Explain the code of an error"},
		{method: http.MethodGet, path: "/v1/openapi.json", access: reads, serve: (*request).serveOpenAPI, responseBodies: []any{map[string]any{}}, summary: "This document"},
	}
}
