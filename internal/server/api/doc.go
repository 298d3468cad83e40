// Package api is the request API between the protocol servers and the broker. A server translates its protocol into
// calls of this package, and imports nothing below it.
//
// A broker has one [Service], which logs clients in and returns a [Session]. A broker without authentication runs the
// same code with an unrestricted identity. A session groups its operations into [Log], [Keys], [Groups], [Queues],
// [Transactions], [Streams], [Redis] and [Admin]. Requests and results are plain data, except for the handlers of
// a [RedisOp] and a [RedisTransaction].
//
// # What every operation does
//
//  1. It checks the client's permission, and audits a refusal. A client without any permission on a topic gets the
//     error for a missing topic.
//  2. It resolves a short topic name in the client's tenant.
//  3. If it reads or writes data, it waits for the client's quota or is rejected. Such a rejection is
//     counted in the metrics, but not audited.
//  4. It calls the [Backend].
//  5. It charges the bytes that were read or written. An administrative change is audited instead.
//
// A server never charges a quota. It may ask whether calls can wait for one ([Session.HasQuota]), and it may have a
// request admitted before it reads a body or reserves memory ([Session.Admit]), or before the first of several calls
// ([Redis.Admit]).
//
// # Adding an administrative operation
//
//  1. Add the request and response messages to admin.proto, and run tools/proto.sh generate.
//  2. In wire/requests.go, add their frame types and a row, which sets the feature, the retry policy and the scheduling.
//     If the operation needs a new feature, add that to package feature.
//  3. Implement the operation in the broker. If the handler cannot reach it through [Backend], add the method to the
//     interface for its subject.
//  4. Add a row to [Operations] with bind: the permission, the audit name, the route and the handler.
//  5. If it has a result, add its JSON form to package view, and name that in the row's [View].
//  6. Add a method to the Go client, and a command to the command line.
//
// Both servers now serve the operation, and the OpenAPI document lists it. The HTTP server needs code only if the
// arguments are not all in the path: a function that builds the request from the query or the body, listed in its
// adminRoutes. The conformance test in this package fails until it has a case for the new row.
package api
