package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestFailedReleaseNamesTheRemedyForADatabaseError(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		`error: pg_hba.conf rejects connection for host "172.17.0.1", user "shop_n1_1", database "shop", no encryption`: "--set tls=on",
		"TypeError: connect() got an unexpected keyword argument 'sslmode'":                                             "bare-url",
		"PG::InsufficientPrivilege: ERROR:  permission denied to create database":                                       `"databases"`,
		"NOPERM this user has no permissions to run the 'config|set' command":                                           `"keyspace-events"`,
		"segmentation fault": "mesh status",
	} {
		release := api.Release{State: api.ReleaseFailed, Steps: []api.ReleaseStep{{Fault: schema.Fault{Reason: schema.FaultExited, Output: output}}}}
		failure, ok := errors.AsType[*cli.ExitError](releases.ReportRelease(&cli.App{Stdout: io.Discard, Stderr: io.Discard}, release))
		if !ok || !strings.Contains(failure.Hints[0], want) {
			t.Errorf("%s: error = %#v, want a hint with %s", output, failure, want)
		}
	}
}
