package backupstore

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// unconditionalS3 returns a bucket that fails the test on a conditional write. It denies the requests with the given method.
func unconditionalS3(t *testing.T, deniedMethod string) Target {
	backend := s3mem.New()
	must(t, backend.CreateBucket("bucket"))
	s3 := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-None-Match")+r.Header.Get("If-Match") != "" {
			t.Errorf("%s %s is conditional", r.Method, r.URL)
		}
		if r.Method == deniedMethod {
			http.Error(w, "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>", http.StatusForbidden)
			return
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return Target{Location: server.URL + "/bucket/", AccessKey: "access", SecretKey: "secret", Region: "us-east-1"}
}

func TestClaim(t *testing.T) {
	t.Parallel()
	const replaced = -1
	steps := []struct {
		name  string
		claim Claim
		want  int
	}{
		{"the first mesh writes", Claim{Mesh: "first"}, 0},
		{"it sets the target again", Claim{Mesh: "first", Force: true}, 0},
		{"a recovery takes the target", Claim{Mesh: "second", Epoch: 20}, 1},
		{"it sets the target again", Claim{Mesh: "second", Epoch: 20, Force: true}, 1},
		{"the first mesh boots", Claim{Mesh: "first"}, replaced},
		{"an earlier recovery boots", Claim{Mesh: "abandoned", Epoch: 10}, replaced},
		{"another recovery has the same epoch", Claim{Mesh: "a3", Epoch: 20}, 2},
		{"the second mesh boots", Claim{Mesh: "second", Epoch: 20}, replaced},
		{"the first mesh takes the target back", Claim{Mesh: "first", Force: true}, 3},
		{"the last recovery does not take it again", Claim{Mesh: "a3", Epoch: 20}, replaced},
		{"the first mesh writes again", Claim{Mesh: "first"}, 3},
	}
	for name, target := range map[string]Target{"directory": {Location: t.TempDir()}, "S3": unconditionalS3(t, "")} {
		t.Run(name, func(t *testing.T) {
			for _, step := range steps {
				step.claim.Time = firstTime
				s, err := Open(target, "shop", password, "").Claim(t.Context(), step.claim)
				got := s.writer
				if errors.As(err, new(*ReplacedError)) {
					got = replaced
				} else {
					must(t, err)
				}
				if got != step.want {
					t.Fatalf("%s: writer = %d, want %d", step.name, got, step.want)
				}
			}
		})
	}
}

func TestSimultaneousClaimsLeaveOneWriter(t *testing.T) {
	t.Parallel()
	target := Target{Location: t.TempDir()}
	claims := []Claim{{Mesh: "a", Epoch: 20, Time: firstTime}, {Mesh: "b", Epoch: 20, Time: firstTime}}
	for _, claim := range claims { // each has seen no record
		next, _ := Writers{}.Next(claim)
		must(t, addWriter(t.Context(), target, next))
	}
	s := Open(target, "shop", password, "")
	_, first := s.Claim(t.Context(), claims[0])
	_, second := s.Claim(t.Context(), claims[1])
	if !errors.As(first, new(*ReplacedError)) || second != nil {
		t.Errorf("errors = %v and %v, want only the first mesh to be replaced", first, second)
	}
}

func TestClaimOnAFailingTarget(t *testing.T) {
	t.Parallel()
	recovery := Claim{Mesh: "second", Epoch: 20, Time: firstTime}
	if _, err := Open(unconditionalS3(t, http.MethodPut), "shop", password, "").Claim(t.Context(), recovery); !errors.Is(err, ErrClaimPending) {
		t.Errorf("read-only target: error = %v, want %v", err, ErrClaimPending)
	}
	_, err := Open(unconditionalS3(t, http.MethodGet), "shop", password, "").Claim(t.Context(), Claim{Mesh: "first"})
	if err == nil || !strings.Contains(err.Error(), "Access Denied") {
		t.Errorf("unreadable listing: error = %v, want the refusal", err)
	}
}

func TestRecordNames(t *testing.T) {
	want := Writer{Number: 12, Epoch: 1893466000, Since: firstTime, Mesh: "4xw2k7abcd"}
	const name = "12-1893466000-1893466800000-4xw2k7abcd" // targets hold such names, so do not edit it
	if got := parseRecords([]string{".DS_Store", name, "." + name + ".tmp"}); !slices.Equal(got, Writers{want}) || formatRecord(want) != name {
		t.Errorf("records = %+v, name = %s, want %+v and %s", got, formatRecord(want), want, name)
	}
}

func describeBackups(backups []Backup) string {
	var ids []string
	for _, backup := range backups {
		if backup.Stale {
			backup.ID += "(stale)"
		}
		ids = append(ids, backup.ID)
	}
	return strings.Join(ids, " ")
}

func TestStaleBackupsExpireNoOtherAndAgeOut(t *testing.T) {
	at := func(hours float64) time.Time { return firstTime.Add(time.Duration(hours * float64(time.Hour))) }
	backups := []Backup{
		{ID: "before", Time: at(0)}, {ID: "late1", Time: at(2)}, {ID: "new", Time: at(3), Writer: 1}, {ID: "late2", Time: at(4)}, {ID: "late3", Time: at(5)},
	}
	Writers{{Number: 1, Since: at(1)}}.MarkStale(backups)
	if got, want := describeBackups(retainWithStale(backups, Retention{Last: 2})), "new before late3(stale) late2(stale)"; got != want {
		t.Errorf("kept = %s, want %s", got, want)
	}
}

// The old server uses its store without a claim, as release 0.6 does.
func TestOldServerBesideARecovery(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	const secret = "the secret"
	target := Target{Location: t.TempDir()}
	old := Open(target, meshModule, Password(secret, meshModule), "")
	must(t, old.Ensure(t.Context()))
	upgraded, err := old.Claim(t.Context(), Claim{Mesh: "first"})
	must(t, err)
	recovered, err := old.Claim(t.Context(), Claim{Mesh: "second", Epoch: 20, Time: firstTime})
	must(t, err)
	writeBackup(t, recovered, "new", firstTime.Add(time.Hour))
	writeBackup(t, old, "late", firstTime.Add(2*time.Hour))

	if _, err := upgraded.Expire(t.Context(), Retention{Last: 1}); !errors.As(err, new(*ReplacedError)) {
		t.Errorf("expiry after the replacement: error = %v, want a refusal", err)
	}
	kept, err := recovered.Expire(t.Context(), Retention{Last: 1})
	if got, want := describeBackups(kept), "new late(stale)"; err != nil || got != want {
		t.Errorf("kept = %s, %v, want %s", got, err, want)
	}
	found, err := FindMeshBackups(t.Context(), target, secret, "", nil)
	if err != nil || describeBackups(found.Backups) != "new" || found.Backups[0].Writer != 1 || describeBackups(found.Stale) != "late(stale)" {
		t.Errorf("backups = %+v, stale = %+v, %v, want new of writer 1, and late", found.Backups, found.Stale, err)
	}
	visible, err := old.Snapshots(t.Context(), "mesh", "mesh-version") // all that release 0.6 may delete
	if err != nil || slices.ContainsFunc(visible, func(s restic.Snapshot) bool { return !slices.Contains(s.Tags, "backup=late") }) {
		t.Errorf("snapshots = %+v, %v, want only the old server's", visible, err)
	}

	must(t, os.RemoveAll(filepath.Join(target.Location, writersDirectory)))
	must(t, os.WriteFile(filepath.Join(target.Location, writersDirectory), nil, 0o600))
	if backups, err := old.List(t.Context()); err == nil {
		t.Errorf("backups = %+v, want an error while the writers cannot be listed", backups)
	}
}

func testVersionsOfALaterWriter(t *testing.T, old Store) {
	recovered, err := old.Claim(t.Context(), Claim{Mesh: "second", Epoch: 20, Time: firstTime})
	must(t, err)
	get := func(_ context.Context, object string, w io.Writer) error { return writeText(object)(t.Context(), w) }
	for backup, s := range []Store{old, recovered} {
		versions, err := s.Versions(t.Context())
		must(t, err)
		must(t, versions.Save(t.Context(), "n1", strconv.Itoa(backup), []string{"images-a"}, get))
	}
	versions, err := recovered.Versions(t.Context())
	must(t, err)
	visible, err := old.Snapshots(t.Context(), "mesh-version")
	if copies := versions.find("images-a"); err != nil || len(copies) != 2 || len(visible) != 2 {
		t.Errorf("copies = %q, and release 0.6 sees %+v, %v; want a copy for each writer, and only its own two snapshots", copies, visible, err)
	}
}
