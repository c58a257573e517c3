package modules_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/connlimits"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestProvisionerLimitsAndReportsConnections(t *testing.T) {
	const limit = 3
	p := startProvisioner(t, "", fmt.Sprint("--database-connections=", limit))
	leaky, frugal := newLogin("leaky", "n1", 1), newLogin("frugal", "n1", 1)
	p.request(leaky.file, leaky.Grant, "")
	var leaked []*pgx.Conn
	for range limit {
		conn, err := p.connect(leaky.User, leaky.Password, leaky.Database)
		p.check(err)
		defer conn.Close(context.Background())
		leaked = append(leaked, conn)
	}
	report := filepath.Join(schema.ReceiptsDirectory(p.grants), connlimits.File)
	p.eventually("the report names the module", func() error {
		var got []connlimits.Database
		want := []connlimits.Database{{Name: "leaky", Module: "leaky", Used: limit, Limit: limit}}
		if err := files.ReadJSON(report, &got); err != nil || slices.Equal(got, want) {
			return err
		}
		return fmt.Errorf("report = %+v, want %+v", got, want)
	})
	if err := p.run(leaky); err == nil || !strings.Contains(err.Error(), "too many connections for database") {
		t.Errorf("connection above the limit: err = %v, want a refusal", err)
	}
	p.grantAndRun(frugal, "SELECT 1")

	_, err := leaked[0].Exec(t.Context(), "ALTER DATABASE leaky CONNECTION LIMIT -1")
	p.check(err)
	testenv.Eventually(t, testenv.Timeout, "the limit that the owner removed is back", func() bool { return p.run(leaky) != nil })
	for _, conn := range leaked {
		p.check(conn.Ping(t.Context()))
		p.check(conn.Close(t.Context()))
	}
	testenv.Eventually(t, testenv.Timeout, "the report is withdrawn", func() bool {
		_, err := os.Stat(report)
		return os.IsNotExist(err)
	})
}
