package httpfront

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/server/api"
)

// route describes one API endpoint. The same table drives routing and the OpenAPI document.
type route struct {
	method, path string
	access       action
	// summary is the OpenAPI summary, without a final period.
	summary string
	query   []param
	serve   func(*request) error
	// admin is set for an administrative route.
	admin *api.Operation
	// holdsData is set if the handler reserves memory for records or values.
	holdsData bool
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
		{name: "key", description: "the key, if it is not in the path"},
		{name: "key64", description: "the key in base64, for binary keys"},
	}
	prefixParam = param{name: "key-prefix", description: "return only keys with this prefix"}
	ttlParams   = []param{
		{name: "ttl", description: "time to live, such as 30m; 0 means no expiry"},
		{name: "keep-ttl", description: "keep the key's current expiry time"},
	}
	getParams = append([]param{
		{name: "version", description: "return this version of the value, if it is still retained"},
		{name: "read", description: "read consistency: lease, quorum or stale-ok"},
		{name: "json", description: "return a JSON object that includes the version and timestamps"},
		{name: "retained", description: "start a watch with a snapshot of the current values"},
		resumeParam,
	}, keyParams...)
	resumeParam = param{name: "last-event-id", description: "where server-sent events resume if the request has no Last-Event-ID header"}
	waitParam   = param{name: "wait", description: "how long to wait for the first record, at most 60s"}
)

// Path prefixes shared by several routes.
const (
	topicPath       = "/v1/topics/{topic}"
	queuePath       = topicPath + "/queues/{queue}"
	groupPath       = topicPath + "/groups/{group}"
	deadLettersPath = queuePath + "/dead"
	keysPath        = topicPath + "/keys"
)

// table returns all routes of the client API.
func table() []route {
	all := slices.Concat(recordRoutes(), keyRoutes(), queueRoutes(), jobRoutes(), groupRoutes(), progressRoutes(), inspectionRoutes(), streamRoutes(), adminRoutes(),
		helpRoutes(), accessRoutes(), loginRoutes(), diagnosisRoutes(), transactionRoutes())
	for i := range all {
		all[i].parts = strings.Split(all[i].path[1:], "/")
	}
	return all
}

func recordRoutes() []route {
	return []route{
		{
			method: http.MethodPost, path: topicPath + "/records", access: writes, conditional: true, holdsData: true, serve: (*request).append,
			summary:       "Append the request body as one record, or each line of an application/x-ndjson body as a record",
			requestBodies: []any{anyValue, lineOf}, responseBodies: []any{appendResponse{}},
			query: append([]param{
				{name: "header", description: "a record header, as name=value", repeatable: true},
				{name: "time", description: "event time of the record (default: now)"},
				{name: "delay", description: "how long queues wait before delivering the record"},
				{name: "ids", description: "return the ID of the record, or the IDs of up to 10000 lines"},
			}, keyParams...),
		},
		{
			method: http.MethodGet, path: topicPath + "/records", access: reads, holdsData: true, serve: (*request).read,
			summary:        "Read records as JSON lines that end with a cursor for the next request, or follow them as server-sent events",
			responseBodies: []any{lineOf, eventOf},
			query: append([]param{
				{name: "from", description: "where to start: start (default), end, a time, an age (90m, 7d), a cursor or, with a key, the version of the last record read"},
				{name: "max", description: "maximum number of records, up to 10000"},
				waitParam, prefixParam, resumeParam,
				{name: "raw", description: "send only the record's value as the event data"},
			}, slices.Concat(keyParams, browseParams)...),
		},
		{
			method: http.MethodGet, path: "/v1/events", access: reads, holdsData: true, serve: (*request).followSeveral, responseBodies: []any{eventOf},
			summary: "Follow several topics as server-sent events that include the topic name",
			query: []param{
				{name: "topic", description: "a topic to follow; repeat for up to 32 topics", repeatable: true},
				{name: "from", description: "where to start: start (default), end, a time or an age (90m, 7d)"},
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
			method: http.MethodGet, path: keysPath, access: reads, holdsData: true, serve: (*request).getKeys, responseBodies: []any{lineOf, eventOf},
			summary: "List the keys of a cache or counter in key order, watch them as server-sent events, or get the key given in the query",
			query: append([]param{
				{name: "prefix", description: "return only keys with this prefix"},
				{name: "max", description: "maximum number of keys, up to 10000"},
				{name: "from", description: "cursor from the previous page"},
			}, getParams...),
		},
		{
			method: http.MethodGet, path: keysPath + "/{key}", access: reads, holdsData: true, serve: (*request).get, query: getParams, responseBodies: []any{anyValue, eventOf},
			summary: "Get the value of a cache key or the sum of a counter, or watch it as server-sent events",
		},
	}
	for _, path := range []string{keysPath, keysPath + "/{key}"} {
		all = append(all,
			route{
				method: http.MethodPut, path: path, access: writes, conditional: true, holdsData: true, serve: (*request).put, requestBodies: []any{anyValue}, responseBodies: []any{versionResponse{}},
				summary: "Set a cache key to the request body", query: append(ttlParams[:2:2], keyParams...),
			},
			route{
				method: http.MethodDelete, path: path, access: writes, conditional: true, serve: (*request).remove,
				summary: "Delete a key from a cache or counter", query: keyParams,
			},
			route{
				method: http.MethodPost, path: path + "/add", access: writes, conditional: true, serve: (*request).add, responseBodies: []any{int64(0)},
				summary: "Add to a counter and return the new sum",
				query:   slices.Concat([]param{{name: "delta", description: "amount to add, which may be negative (default: 1)"}}, ttlParams, keyParams),
			},
			route{
				method: http.MethodPost, path: path + "/touch", access: writes, conditional: true, serve: (*request).touch, responseBodies: []any{versionResponse{}},
				summary: "Change the time to live of a key", query: append(ttlParams[:1:1], keyParams...),
			},
		)
	}
	return all
}

func queueRoutes() []route {
	return []route{
		{
			method: http.MethodPost, path: queuePath + "/claim", access: reads, serve: (*request).claim, responseBodies: []any{lineOf},
			summary: "Claim records from a queue; they are redelivered unless acknowledged before the lease expires",
			query: []param{
				{name: "max", description: "maximum number of records, up to 1000 (default: 1)"},
				{name: "lease", description: "lease duration, from 1s to 12h (default: 30s)"},
				{name: "consumer", description: "the name under which the queue lists the consumer (default: its identity and host)"},
				{name: "worker", description: "a random ID of up to 64 ASCII characters, by which claims/end finds the claim"},
				{name: "existing", description: "fail with reader_not_found instead of creating the queue"},
				waitParam,
			},
		},
		{
			method: http.MethodPost, path: queuePath + "/claims/end", access: reads, serve: (*request).endClaims,
			requestBodies: []any{endClaimsRequest{}}, responseBodies: []any{struct{}{}},
			summary: "Make the waiting claims of a worker return at once, so that it can stop without losing a response",
		},
		{
			method: http.MethodPost, path: queuePath + "/settle", access: reads, serve: (*request).settle, requestBodies: []any{settleRequest{}}, responseBodies: []any{settleResponse{}},
			summary: "Ack, nack, reject, release, snooze or extend claimed records by receipt",
		},
		{method: http.MethodGet, path: topicPath + "/queues", access: reads, serve: (*request).queues, responseBodies: []any{lineOf}, summary: "List the queues of a topic"},
		{method: http.MethodGet, path: queuePath, access: reads, serve: (*request).describeQueue, responseBodies: []any{view.Queue{}}, summary: "Describe a queue"},
		{
			method: http.MethodGet, path: deadLettersPath, access: reads, serve: (*request).deadLetters, responseBodies: []any{lineOf},
			summary: "List, sort and search the dead letters of a queue", query: letterListParams,
		},
		{
			method: http.MethodPost, path: deadLettersPath + "/redrive", access: writes, serve: (*request).redrive, requestBodies: []any{deadLetterIDs{}}, responseBodies: []any{settleResponse{}},
			summary: "Redrive dead letters: have each one delivered again, once",
		},
		{
			method: http.MethodPost, path: deadLettersPath + "/discard", access: writes, serve: (*request).discard, requestBodies: []any{deadLetterIDs{}}, responseBodies: []any{settleResponse{}},
			summary: "Discard dead letters",
		},
	}
}

func groupRoutes() []route {
	return []route{
		{
			method: http.MethodPost, path: groupPath + "/next", access: reads, holdsData: true, serve: (*request).next, requestBodies: []any{nextRequest{}}, responseBodies: []any{lineOf},
			summary: "Commit the previous batch and read the next one as a group member",
		},
		{
			method: http.MethodPost, path: groupPath + "/leave", access: reads, serve: (*request).leave, requestBodies: []any{leaveRequest{}},
			summary: "Commit the processed records and leave the group",
		},
		{
			method: http.MethodPost, path: groupPath + "/heartbeat", access: reads, serve: (*request).heartbeat, requestBodies: []any{heartbeat{}},
			summary: "Keep a member's session alive while it works on a batch, without committing",
		},
		{method: http.MethodGet, path: topicPath + "/groups", access: reads, serve: (*request).groups, responseBodies: []any{lineOf}, summary: "List the groups of a topic"},
		{
			method: http.MethodGet, path: groupPath, access: reads, serve: (*request).describeGroup, responseBodies: []any{view.Group{}},
			summary: "Describe a group, including its members and their lag",
		},
	}
}

func streamRoutes() []route {
	streams := []route{
		{
			method: http.MethodPut, access: writes, serve: (*request).createStream, status: http.StatusCreated, requestBodies: []any{anyValue}, responseBodies: []any{anyValue},
			summary: "Create a Durable Streams stream, with the request body as its initial data",
		},
		{
			method: http.MethodPost, access: writes, serve: (*request).appendToStream, requestBodies: []any{anyValue},
			summary: "Append the body to a stream, or close it with Stream-Closed: true",
		},
		{
			method: http.MethodGet, access: reads, serve: (*request).readStream, responseBodies: []any{anyValue, eventOf},
			summary: "Read a stream from an offset, optionally waiting for new data",
			query: []param{
				{name: "offset", description: "a Stream-Next-Offset, -1 for the start, or now for the end", repeatable: true},
				{name: "live", description: "long-poll to wait for new data, or sse to follow the stream as server-sent events"},
				{name: "cursor", description: "Stream-Cursor from the previous response, which prevents stale responses from HTTP caches"},
				{name: "encoding", description: "base64 makes server-sent events of a text stream carry its exact bytes, including carriage returns"},
			},
		},
		{method: http.MethodDelete, access: writes, serve: (*request).deleteStream, summary: "Delete a stream"},
	}
	for i := range streams {
		streams[i].path, streams[i].ignoreUnknownParams, streams[i].conditional = "/v1/stream/{stream}", true, true
		streams[i].holdsData = true
	}
	return streams
}

// adminRoutes returns the routes of api.Operations.
func adminRoutes() (all []route) {
	// An administrative operation needs an entry in this map only if it has arguments outside its path, or a result
	// without a view. The others share a generic handler.
	custom := map[*api.Operation]route{
		api.CreateTopic: {
			serve: (*request).createTopic, conditional: true, status: http.StatusCreated,
			requestBodies: []any{createTopicRequest{}}, responseBodies: []any{view.Topic{}},
		},
		api.AlterTopic:      {serve: (*request).alterTopic, requestBodies: []any{settingChanges{}}},
		api.DeleteTopic:     {serve: (*request).deleteTopic, query: []param{{name: "confirm", description: "the topic name, repeated as confirmation"}}},
		api.SplitTopic:      {serve: (*request).splitTopic, query: keyParams},
		api.AlterQueue:      {serve: (*request).alterQueue, requestBodies: []any{queueChanges{}}},
		api.DescribeCluster: {serve: (*request).describeCluster, responseBodies: []any{view.Cluster{}}},
		api.ListClients:     listClientsRoute,
		api.ExportAccess:    exportAccessRoute,
		api.ApplyAccess:     applyAccessRoute,
		api.Rebalance:       {serve: (*request).rebalance, query: []param{{name: "stop", description: "stop rebalancing"}}},
		api.GrowVnodes:      {serve: (*request).growVnodes, query: []param{{name: "to", description: "target number of vnodes"}}},
		api.SplitVnode:      {serve: (*request).splitVnode},
		api.Erase:           eraseRoute,
		api.EraseKeys:       {serve: (*request).eraseKeys, requestBodies: []any{eraseKeysRequest{}}},
		api.CountKeys:       {serve: (*request).countKeys, requestBodies: []any{countKeysRequest{}}},
		api.GetKeyErasure:   {serve: (*request).keyErasure},
	}
	maps.Copy(custom, browseRoutes())
	maps.Copy(custom, resetRoutes())
	maps.Copy(custom, kafkaTransactionRoutes())
	for _, op := range api.Operations {
		if op.Route == "" {
			continue
		}
		r, ok := custom[op]
		if !ok {
			if op.FromPath == nil {
				panic("http: no handler for the route " + op.Route)
			}
			r.serve = (*request).runNamed
		}
		if op.View != nil {
			r.responseBodies = []any{op.View.Example}
		}
		r.admin, r.summary, r.access = op, op.Summary, administers
		if r.method, r.path, _ = strings.Cut(op.Route, " "); r.method == http.MethodGet {
			r.access = reads
		}
		all = append(all, r)
	}
	return all
}

func helpRoutes() []route {
	return []route{
		{method: http.MethodGet, path: "/v1/errors/{code}", access: reads, serve: (*request).describeError, responseBodies: []any{map[string]any{}}, summary: "Describe an error code"},
		{method: http.MethodGet, path: "/v1/openapi.json", access: reads, serve: (*request).serveOpenAPI, responseBodies: []any{map[string]any{}}, summary: "Get this OpenAPI document"},
	}
}
