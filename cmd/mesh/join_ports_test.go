package main

import (
	"net"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// The servers' ports are closed until their host has admitted the node, which takes any time on a busy machine.
func TestJoinChecksTheServersPortsAfterTheFirstReport(t *testing.T) {
	j := newJoinableMesh(t, "127.0.0.1")
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	token, err := api.ParseJoinToken(j.newJoinArgs("n2")[1])
	if err != nil {
		t.Fatal(err)
	}
	_, token.Ports, _ = net.SplitHostPort(listener.Addr().String())
	lastReport := make(chan time.Time, 1)
	go func() {
		defer close(lastReport)
		if conn, err := listener.Accept(); err == nil {
			conn.Close()
			lastReport <- j.Node("n2").LastReport
		}
	}()

	j.newHostMachine().run("join", token.String()).wantExit(0)

	if at := <-lastReport; at.IsZero() {
		t.Error("the join checked the port before the node's first report, want afterwards")
	}
}
