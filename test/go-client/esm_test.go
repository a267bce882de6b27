package api_test

import (
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/testutil"
)

// Follows consul-esm's workflow for nodes without an agent: discover them by metadata, then write their check results
// in transactions.
func TestExternalServiceMonitor(t *testing.T) {
	server, err := testutil.NewTestServerConfigT(t, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Stop()
	client, err := api.NewClient(&api.Config{Address: server.HTTPAddr})
	if err != nil {
		t.Fatal(err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	meta := map[string]string{"external-node": "true", "external-probe": "true"}
	check := &api.HealthCheck{
		Node:      "printer",
		CheckID:   "web-alive",
		Name:      "web responds",
		Status:    api.HealthCritical,
		ServiceID: "web1",
		Definition: api.HealthCheckDefinition{
			HTTP:             "http://10.0.0.9/",
			IntervalDuration: 30 * time.Second,
			TimeoutDuration:  time.Second,
		},
	}
	_, err = client.Catalog().Register(&api.CatalogRegistration{
		Node:     "printer",
		Address:  "10.0.0.9",
		NodeMeta: meta,
		Service:  &api.AgentService{ID: "web1", Service: "web", Port: 80},
		Checks:   api.HealthChecks{check},
	}, nil)
	must(err)

	nodes, _, err := client.Catalog().Nodes(&api.QueryOptions{NodeMeta: meta})
	must(err)
	if len(nodes) != 1 || nodes[0].Node != "printer" {
		t.Fatalf("wrong external nodes: %v", nodes)
	}
	found, _, err := client.Health().Node("printer", nil)
	must(err)
	if len(found) != 1 || found[0].Definition.IntervalDuration != 30*time.Second || found[0].Definition.HTTP != check.Definition.HTTP {
		t.Fatalf("the check definition was not stored: %+v", found)
	}

	report := func(seen api.HealthCheck, status string) bool {
		seen.Status = status
		seen.Output = "probed"
		ok, _, _, err := client.Txn().Txn(api.TxnOps{
			{Check: &api.CheckTxnOp{Verb: api.CheckCAS, Check: seen}},
		}, nil)
		must(err)
		return ok
	}
	if !report(*found[0], api.HealthPassing) {
		t.Fatal("the result was refused")
	}
	if report(*found[0], api.HealthWarning) {
		t.Fatal("a check-and-set with a stale index succeeded")
	}
	passing, _, err := client.Health().Service("web", "", true, nil)
	must(err)
	if len(passing) != 1 || passing[0].Checks[0].Output != "probed" {
		t.Fatalf("wrong instances: %v", passing)
	}

	ok, _, _, err := client.Txn().Txn(api.TxnOps{
		{Node: &api.NodeTxnOp{Verb: api.NodeDelete, Node: api.Node{Node: "printer"}}},
	}, nil)
	must(err)
	left, _, err := client.Catalog().Nodes(&api.QueryOptions{NodeMeta: meta})
	must(err)
	if !ok || len(left) != 0 {
		t.Fatalf("the node was not deleted: %v", left)
	}
}
