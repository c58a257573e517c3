package extension

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

func TestPluginAfterRestoreCommitsOncePerRestore(t *testing.T) {
	t.Parallel()
	installer, pool := startHost(t) // like the installer's controller, this one has no plugins
	startController := func(hookErr error) error {
		plugin := Plugin("acme", Extension{
			Migrations: []Migration{{Name: "acme/0001_seen", SQL: `CREATE TABLE acme_seen (id serial, backup text)`}},
			AfterRestore: func(ctx context.Context, _ *Context, tx pgx.Tx, restore Restore) error {
				_, err := tx.Exec(ctx, `INSERT INTO mesh.acme_seen (backup) VALUES ($1)`, restore.Backup)
				return errors.Join(err, hookErr)
			},
		})
		h, err := New(Config{Store: pool, Manual: true, Plugins: []Extension{plugin}})
		if err != nil {
			return err
		}
		return errors.Join(h.Initialize(t.Context()), h.Stop(t.Context()))
	}
	expectAfterStarts := func(want ...string) {
		t.Helper()
		results := make(chan error)
		for range 3 {
			go func() { results <- startController(nil) }()
		}
		if err := errors.Join(<-results, <-results, <-results); err != nil {
			t.Fatal(err)
		}
		var got []string
		err := pool.QueryRow(t.Context(), `SELECT array_agg(backup ORDER BY id) FROM mesh.acme_seen`).Scan(&got)
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("hook committed for backups %q, %v; want %q", got, err, want)
		}
	}
	record := func(restore Restore) {
		t.Helper()
		if err := pool.Tx(t.Context(), func(tx pgx.Tx) error { return installer.RecordRestore(t.Context(), tx, restore) }); err != nil {
			t.Fatal(err)
		}
	}

	expectAfterStarts()
	record(Restore{Epoch: 2, Backup: "a"})
	if err := startController(errors.New("broken")); err == nil || !strings.Contains(err.Error(), "extension acme") {
		t.Fatalf("start with a failing hook = %v, want an error that names the plugin", err)
	}
	expectAfterStarts("a")
	expectAfterStarts("a")
	record(Restore{Epoch: 3, Backup: "b"})
	record(Restore{Epoch: 4, Backup: "c"})
	expectAfterStarts("a", "b", "c")
}

func TestNewAfterRestoreHookSkipsEarlierRestores(t *testing.T) {
	t.Parallel()
	installer, pool := startHost(t)
	if err := pool.Tx(t.Context(), func(tx pgx.Tx) error { return installer.RecordRestore(t.Context(), tx, Restore{Epoch: 2}) }); err != nil {
		t.Fatal(err)
	}
	hook := func(context.Context, *Context, pgx.Tx, Restore) error {
		return errors.New("called for an earlier restore")
	}
	for _, release := range []Extension{{}, {AfterRestore: hook}} {
		h, err := New(Config{Store: pool, Manual: true, Plugins: []Extension{Plugin("acme", release)}})
		if err == nil {
			err = errors.Join(h.Initialize(t.Context()), h.Stop(t.Context()))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestFaultyReferencesHookFailsWholeList(t *testing.T) {
	t.Parallel()
	for want, hook := range map[string]func() []Reference{
		`acme depends on: digest "latest"`: func() []Reference { return []Reference{{Digest: "latest"}} },
		"acme depends on: panic":           func() []Reference { panic("broken") },
	} {
		h := newHost(t, Config{Plugins: []Extension{Plugin("acme", Extension{
			References: func(context.Context, *Context, Queryer) ([]Reference, error) { return hook(), nil },
		})}})
		if _, err := h.Context().References(t.Context(), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("References = %v, want an error containing %q", err, want)
		}
	}
}
