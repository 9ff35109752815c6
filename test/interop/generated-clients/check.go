// Calls an edge with the generated Go client, and prints what it gets. An unexpected status panics,
// because the field of the expected one is nil.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"

	"check/quorate"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func authorize(_ context.Context, request *http.Request) error {
	request.Header.Set("Authorization", "Bearer "+os.Getenv("TOKEN"))
	return nil
}

func main() {
	ctx := context.Background()
	client := must(quorate.NewClientWithResponses(os.Getenv("EDGE"), quorate.WithRequestEditorFn(authorize)))
	key := "go/a b+c%2F?#é"

	lease := must(client.GrantLeaseWithResponse(ctx, nil, quorate.LeaseOptions{Ttl: 60})).JSON201
	fmt.Println("renew", must(client.RenewLeaseWithResponse(ctx, lease.Id, nil)).JSON200.Ttl)

	leased := &quorate.PutKeyParams{Lease: &lease.Id}
	value := strings.NewReader("\x00\xff")
	written := must(client.PutKeyWithBodyWithResponse(ctx, key, leased, "application/octet-stream", value)).JSON200
	fmt.Println("get", must(client.GetKeyWithResponse(ctx, key, nil)).Body)

	page := must(client.ListKeysWithResponse(ctx, &quorate.ListKeysParams{Prefix: new("go/")})).JSON200
	fmt.Println("list", page.Count, *page.Kvs[0].Key, *page.Kvs[0].ValueBase64)

	var revision quorate.Condition_Value
	if err := revision.FromConditionValue1(written.Revision); err != nil {
		panic(err)
	}
	swap := quorate.Transaction{
		If: &[]quorate.Condition{{Key: &key, Target: "mod", Is: new(quorate.Equal), Value: &revision}},
		Do: &[]quorate.Operation{{Put: &quorate.PutOperation{Key: &key, Value: new("new"), Lease: &lease.Id}}},
	}
	for _, idempotencyKey := range []string{"first", "first", "second"} {
		params := &quorate.TransactParams{IdempotencyKey: &idempotencyKey}
		outcome := must(client.TransactWithResponse(ctx, params, swap)).JSON200
		fmt.Println("transact", idempotencyKey, outcome.Succeeded)
	}

	must(client.RevokeLeaseWithResponse(ctx, lease.Id, nil))
	fmt.Println("revoked", must(client.GetKeyWithResponse(ctx, key, nil)).ApplicationproblemJSON404.Status)
}
