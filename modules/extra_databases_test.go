package modules_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider/grants"
	"github.com/mesh-control/mesh/internal/protocol/connlimits"
	"github.com/mesh-control/mesh/schema"
)

// in returns the login for one of its extra databases.
func (l login) in(extra string) login {
	l.Database = schema.ExtraDatabaseName(l.Database, extra)
	return l
}

func (l login) wishing(wishes map[string]string) login {
	l.Wishes = wishes
	return l
}

// dropWithLogins removes the grants of a module's database, and then the database.
func (p *provisioner) dropWithLogins(logins ...login) {
	p.t.Helper()
	for _, l := range logins {
		p.check(os.Remove(filepath.Join(p.grants, l.file)))
	}
	barrier := newLogin("barrier", "n1", 1) // a pass that has read this grant has seen the removals
	p.request(barrier.file, barrier.Grant, "")
	name := logins[0].Database
	p.request(name+".drop", schema.DropRequest{Owner: name, Database: name, Expires: time.Now().Add(time.Hour).Unix()}, "")
	p.check(os.Remove(filepath.Join(p.grants, name+".drop")))
}

func assertSQL(condition string) string { return "DO $$ BEGIN ASSERT " + condition + "; END $$" }

func assertOrder(want string) string {
	return assertSQL(`(SELECT string_agg(x, ' ' ORDER BY x) FROM unnest(ARRAY['apple', 'Zoe', 'Émile', 'bob']) x) = '` + want + "'")
}

func TestProvidersAndHostsAgreeOnTheNamesOfExtraDatabases(t *testing.T) {
	extra, seen := strings.Repeat("x", 20), map[string]bool{}
	for length := 1; length <= 63; length++ {
		main := strings.Repeat("m", length)
		name := schema.ExtraDatabaseName(main, extra)
		if got := grants.ExtrasOf(main, name, main, main+"_n1"); !slices.Equal(got, []string{extra}) || len(name) > 63 || seen[name] {
			t.Errorf("name = %s, recognised as %q; want a unique name of at most 63 bytes", name, got)
		}
		seen[name] = true
	}
}

func TestProvisionerManagesExtraDatabasesWithTheMainOne(t *testing.T) {
	p := startProvisioner(t, "", "--extensions=citext")
	first, stranger := newLogin("rails", "n1", 1), newLogin("rails-pr-1", "n1", 1).wishing(map[string]string{schema.WishCollation: "icu"})
	p.grantAndRun(first)
	p.grantAndRun(stranger, assertOrder("apple bob Émile Zoe"))
	second := newLogin("rails", "n1", 2).wishing(map[string]string{schema.WishDatabases: "cache,queue", schema.WishCollation: "icu", "extensions": "citext"})
	p.grantAndRun(second, assertOrder("Zoe apple bob Émile")) // it existed already
	p.check(p.run(second.in("queue"), "CREATE TABLE jobs (name citext)", assertOrder("apple bob Émile Zoe")))
	p.check(p.run(first.in("queue"), "ALTER TABLE jobs ADD attempts int"))
	intruder := stranger
	intruder.Database = "rails__queue"
	if err := p.run(intruder); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("another module's login: err = %v, want permission denied", err)
	}

	p.eventually("the owner drops a database", func() error { return p.run(second, "DROP DATABASE rails__cache") })
	third := newLogin("rails", "n1", 3)
	p.grantAndRun(third, assertSQL("NOT EXISTS (SELECT FROM pg_database WHERE datname = 'rails__cache')"))
	p.request(second.file, second.Grant, "rails__cache has disappeared")
	rotated := newLogin("rails", "n1", 4).wishing(second.Wishes)
	p.request(rotated.file, rotated.Grant, "rails__cache has disappeared")
	rotated.Create = schema.CreateAlways
	p.grantAndRun(rotated, assertSQL("EXISTS (SELECT FROM pg_database WHERE datname = 'rails__cache')"))

	p.dropWithLogins(first, second, third, rotated)
	p.check(p.run(stranger, assertSQL("NOT EXISTS (SELECT FROM pg_database WHERE starts_with(datname, 'rails_')) AND to_regrole('rails') IS NULL")))
}

func TestExtraDatabasesShareOneConnectionLimit(t *testing.T) {
	p := startProvisioner(t, "", "--database-connections=2")
	l := newLogin("pooled", "n1", 1).wishing(map[string]string{schema.WishDatabases: "queue"})
	p.request(l.file, l.Grant, "")
	for _, database := range []string{"pooled", "pooled__queue"} {
		conn, err := p.connect(l.User, l.Password, database)
		p.check(err)
		defer conn.Close(context.Background())
	}
	p.eventually("the report has the sum", func() error {
		var got []connlimits.Database
		if err := files.ReadJSON(filepath.Join(schema.ReceiptsDirectory(p.grants), connlimits.File), &got); err != nil {
			return err
		}
		if want := []connlimits.Database{{Name: "pooled", Module: "pooled", Used: 2, Limit: 2}}; !slices.Equal(got, want) {
			return fmt.Errorf("report = %+v, want %+v", got, want)
		}
		return nil
	})
	if err := p.run(l.in("queue")); err == nil || !strings.Contains(err.Error(), "too many connections") {
		t.Errorf("third connection: err = %v, want a refusal", err)
	}
}

func (p *provider) checkExtraDatabases(stranger login) {
	first := newLogin("rails", "n1", 1).wishing(map[string]string{schema.WishDatabases: "shadow"})
	p.request(first.file, first.Grant, "")
	p.want(first.in("shadow"), "CREATE TABLE t AS SELECT 1; ALTER DATABASE COLLATE utf8mb4_bin", "")
	p.wantRefused(stranger, "SELECT * FROM rails__shadow.t", "denied")
	p.wantRefused(first, "CREATE DATABASE rails__undeclared", "denied")
	second := p.grant("rails", 2)
	p.want(second.in("shadow"), "SELECT * FROM t", "1")

	p.tool("CREATE TABLE imported (a text);\n"+dbdump.MySQLTrailer, "stage", "rails__shadow", "r4")
	p.tool("", "swap", "rails__shadow", "r4")
	p.want(second.in("shadow"), "SHOW TABLES; SELECT @@collation_database", "imported utf8mb4_bin")
	p.tool("", "create-extra", "rails", "rails__queue")
	p.want(second.in("queue"), "SELECT 'connected'", "connected")
	if got := p.tool("", "extras", "rails"); got != "rails__queue\nrails__shadow\n" {
		p.t.Errorf("extras = %q, want queue and shadow", got)
	}
	p.tool("", "drop-extra", "rails", "rails__queue")
	p.tool("", "drop-extra", "rails", "rails__shadow")
	p.want(second, "SHOW DATABASES", "information_schema rails rails__shadow")
	p.dropWithLogins(first, second)
	if got := strings.TrimSpace(p.tool("", "extras", "rails")); got != "" {
		p.t.Errorf("extras after the drop = %q, want none", got)
	}
}

func (p *provider) checkKeyspaceEvents(other login) {
	const get = "CONFIG GET notify-keyspace-events"
	l := newLogin("sessions", "n1", 1).wishing(map[string]string{schema.WishKeyspaceEvents: "Egx"})
	p.request(l.file, l.Grant, "")
	sharer := p.grant("sessions", 2)
	p.want(sharer, get, "notify-keyspace-events gxE")
	p.want(other, get, "notify-keyspace-events")
}
