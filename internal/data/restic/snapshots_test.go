package restic

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestSnapshotsTellsAFailedListingFromADamagedSnapshot(t *testing.T) {
	const (
		refuse     = `echo 'Fatal: Access Denied' >&2; exit 1`
		warn       = `echo 'could not load snapshots: Access Denied' >&2; echo '[]'`
		listIDs    = `*" list "*) echo aa; echo bb; echo cc;;`
		readIntact = `*"--json aa") echo '[{"id":"aa","tags":["mesh"]}]';; *"--json cc") echo '[{"id":"cc","tags":["other"]}]';;`
	)
	for _, c := range []struct {
		name       string
		cases      string // of a shell's case statement on restic's arguments
		want       string
		wantErr    string
		unreadable bool
	}{
		{name: "listing, before 0.20", cases: `*" list "*) ` + refuse + `;; *) ` + warn, want: "[]", wantErr: "Access Denied"},
		{name: "listing, since 0.20", cases: `*) ` + refuse, want: "[]", wantErr: "Access Denied"},
		{name: "every snapshot, before 0.20", cases: listIDs + `*) ` + warn, want: "[]", wantErr: "any of the repository's 3 snapshots"},
		{name: "every snapshot, since 0.20", cases: listIDs + `*) ` + refuse, want: "[]", wantErr: "any of the repository's 3 snapshots"},
		{name: "one snapshot, since 0.20", cases: listIDs + readIntact + `*) ` + refuse, want: "[{aa [mesh]}]", wantErr: ": bb;", unreadable: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			replay(t, `case "$*" in `+c.cases+`;; esac`)
			snapshots, err := Repository{}.Snapshots(t.Context(), "mesh")
			if got := fmt.Sprint(snapshots); got != c.want {
				t.Errorf("snapshots = %s, want %s", got, c.want)
			}
			if !strings.Contains(fmt.Sprint(err), c.wantErr) || errors.Is(err, ErrUnreadable) != c.unreadable {
				t.Errorf("error = %v, want %q, and ErrUnreadable: %t", err, c.wantErr, c.unreadable)
			}
		})
	}
}
