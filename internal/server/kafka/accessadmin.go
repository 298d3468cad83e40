package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/network/scram"
)

// Quire's rules and quotas have no exact form in Kafka's terms, so most requests for them are rejected. They are advertised
// nonetheless, because only a response can name the command to use instead.

var (
	errACLs        = newError(kerr.SecurityDisabled, "Quire has its own permissions instead of Kafka's ACLs: use `quire access`")
	errQuotas      = newError(kerr.PolicyViolation, "Quire's quotas belong to identities and tenants: use `quire access quota` or `quire tenant set`")
	errCredentials = newError(kerr.PolicyViolation, "the password for SCRAM is a token that Quire generates: use `quire access create` and `quire access revoke`")

	clusterCodes = &errorCodes{kerr.ClusterAuthorizationFailed, kerr.RequestTimedOut, kerr.InvalidRequest}
)

func accessRequests() []request {
	return []request{
		{key: kmsg.DescribeACLs, maxVersion: 3, handle: func(*call, kmsg.Request, kmsg.Response) error { return errACLs }},
		{key: kmsg.CreateACLs, maxVersion: 3, handle: bind(createACLs)},
		{key: kmsg.DeleteACLs, maxVersion: 3, handle: bind(deleteACLs)},
		{key: kmsg.DescribeClientQuotas, maxVersion: 1, handle: bind(describeQuotas)},
		{key: kmsg.AlterClientQuotas, maxVersion: 1, handle: bind(alterQuotas)},
		{key: kmsg.DescribeUserSCRAMCredentials, handle: bind(describeCredentials), codes: clusterCodes},
		{key: kmsg.AlterUserSCRAMCredentials, handle: bind(alterCredentials)},
		{key: kmsg.CreateDelegationToken, maxVersion: 2, handle: rejectDelegation},
		{key: kmsg.RenewDelegationToken, maxVersion: 2, handle: rejectDelegation},
		{key: kmsg.ExpireDelegationToken, maxVersion: 2, handle: rejectDelegation},
		{key: kmsg.DescribeDelegationToken, maxVersion: 2, handle: rejectDelegation},
	}
}

// rejectEach returns err unless a request has no elements, and so asks for nothing.
func rejectEach[T any](elements []T, err error) error {
	if len(elements) == 0 {
		return nil
	}
	return err
}

func createACLs(_ *call, req *kmsg.CreateACLsRequest, _ *kmsg.CreateACLsResponse) error {
	return rejectEach(req.Creations, errACLs)
}

func deleteACLs(_ *call, req *kmsg.DeleteACLsRequest, _ *kmsg.DeleteACLsResponse) error {
	return rejectEach(req.Filters, errACLs)
}

func alterQuotas(_ *call, req *kmsg.AlterClientQuotasRequest, _ *kmsg.AlterClientQuotasResponse) error {
	return rejectEach(req.Entries, errQuotas)
}

// describeQuotas lists no quotas if there is no authentication, because none then applies.
func describeQuotas(k *call, _ *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse) error {
	if k.srv.cfg.Service.RequiresLogin() {
		return errQuotas
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // Java's client fails on null
	return nil
}

func rejectDelegation(k *call, _ kmsg.Request, _ kmsg.Response) error {
	if k.srv.cfg.Service.RequiresLogin() {
		return kerr.DelegationTokenAuthDisabled
	}
	return kerr.DelegationTokenRequestNotAllowed
}

// scramCredentials describes what each token supports: SHA-256 and SHA-512.
var scramCredentials = []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
	{Mechanism: 1, Iterations: scram.Iterations}, {Mechanism: 2, Iterations: scram.Iterations},
}

func describeCredentials(k *call, req *kmsg.DescribeUserSCRAMCredentialsRequest, resp *kmsg.DescribeUserSCRAMCredentialsResponse) error {
	known, err := k.session.Kafka().SCRAMUsers()
	if err != nil {
		return err
	}
	var names []string
	for _, u := range req.Users {
		names = append(names, u.Name)
	}
	if names == nil {
		names = known
	}
	if err := k.reserveResponse(len(names) * elementBytes); err != nil {
		return err
	}
	for name, err := range distinct(names, func(name *string) string { return *name }) {
		out := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: *name}
		switch _, found := slices.BinarySearch(known, *name); {
		case err != nil:
			err = newError(kerr.DuplicateResource, "the request names this user more than once")
		case !found:
			err = newError(kerr.ResourceNotFound, "this user has no token for SCRAM: see `quire access list`")
		default:
			out.CredentialInfos = scramCredentials
		}
		out.ErrorCode, out.ErrorMessage = k.describeError(err)
		resp.Results = append(resp.Results, out)
	}
	return nil
}

func alterCredentials(k *call, req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse) error {
	var names []string
	for _, d := range req.Deletions {
		names = append(names, d.Name)
	}
	for _, u := range req.Upsertions {
		names = append(names, u.Name)
	}
	code, message := k.describeError(rejectEach(names, errCredentials))
	for name := range distinct(names, func(name *string) string { return *name }) {
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: *name, ErrorCode: code, ErrorMessage: message})
	}
	return nil
}
