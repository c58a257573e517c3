package data

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const atHelp = "--at takes a time, such as 14:06, yesterday, '2027-01-31 14:06' or 2h, or an ID from 'mesh backup ls'. A time without\n" +
	"a zone is this machine's. It selects the last backup or restore point before that time."

// atFlag is the value of --at. It rejects an empty one, as from an unset variable, which would otherwise select the present data.
type atFlag struct {
	text string
	time time.Time // zero if text is an ID
}

func addAtFlag(command *cobra.Command, at *atFlag, verb string) {
	command.Flags().Var(at, "at", verb+" the data as it was at this time, or in the backup with this ID")
}

func (f *atFlag) String() string { return f.text }

func (f *atFlag) Type() string { return "string" }

func (f *atFlag) Set(text string) error {
	if backupIDPattern.MatchString(text) {
		*f = atFlag{text: text}
		return nil
	}
	at, err := parsePastTime(text, clock.Now().Local())
	if err != nil {
		return err
	}
	*f = atFlag{text: text, time: at}
	return nil
}

func (f *atFlag) isSet() bool { return f.text != "" }

// find has the controller choose a backup, and prints how old that is. It returns "" without the flag.
func (f *atFlag) find(ctx context.Context, a *cli.App, client *apiclient.Client, needed api.BackupFindIn) (id string, _ error) {
	if !f.isSet() {
		return "", nil
	}
	if err := checkNotFuture(f.time, clock.Now().Local()); err != nil {
		return "", err
	}
	needed.At = f.time.UTC()
	if f.time.IsZero() {
		needed.Backup = f.text
	}
	found, err := api.BackupFind.Do(ctx, client, needed)
	if err != nil {
		return "", err
	}
	if found.ID == "" {
		return "", fmt.Errorf("the controller has named no backup of %s", needed.Module)
	}
	kind := "backup"
	if found.Point {
		kind = "restore point"
	}
	gap := cli.TimeAgo(found.Time)
	if !f.time.IsZero() {
		gap = fmt.Sprintf("%s before %s", f.time.Sub(found.Time).Round(time.Second), formatLocal(f.time))
	}
	fmt.Fprintf(a.Stderr, "using %s %s of %s, %s\n", kind, found.ID, formatLocal(found.Time), gap)
	if found.Unfinished != "" {
		fmt.Fprintf(a.Stderr, "note: backup %s was being written at that time, and may have later changes; to use it, pass --at %[1]s\n", found.Unfinished)
	}
	return found.ID, nil
}

// findDatabase returns the request for a stream to a database, or with the flag to a saved state of it.
func (f *atFlag) findDatabase(ctx context.Context, a *cli.App, client *apiclient.Client, ref api.DatabaseRef) (api.TunnelDatabaseIn, error) {
	id, err := f.find(ctx, a, client, api.BackupFindIn{Module: ref.Module, Database: &api.NeededDatabase{Provision: ref.Provision, Extra: ref.Extra}})
	return api.TunnelDatabaseIn{DatabaseRef: ref, Backup: id}, err
}

func formatLocal(at time.Time) string { return at.Local().Format(shownTimeLayout) }
