package backupstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestMain(m *testing.M) { testenv.Run(m) }

const password = "the password of shop"

var firstTime = time.Date(2030, time.January, 1, 3, 0, 0, 0, time.UTC)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeText(text string) func(context.Context, io.Writer) error {
	return func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	}
}

func savePart(ctx context.Context, s Store, id string, write func(context.Context, io.Writer) error) (Part, error) {
	part := Part{Kind: api.PartDatabase, Name: "shop", Node: "n1"}
	summary, err := s.BackUpStream(ctx, PartLabels("n1", id), StreamName(part.Kind), write)
	part.Snapshot = summary.Snapshot
	return part, err
}

// writeBackup writes a backup whose only part contains its ID.
func writeBackup(t *testing.T, s Store, id string, at time.Time) {
	t.Helper()
	part, err := savePart(t.Context(), s, id, writeText(id))
	must(t, err)
	must(t, s.Record(t.Context(), "n1", Backup{ID: id, Time: at, Parts: []Part{part}}))
}

// assertOnlyBackup checks that id is the only backup, and that it can be read.
func assertOnlyBackup(t *testing.T, s Store, id string) {
	t.Helper()
	backups, err := s.List(t.Context())
	if err != nil || len(backups) != 1 || backups[0].ID != id {
		t.Fatalf("backups = %+v, %v, want only %s", backups, err, id)
	}
	var content bytes.Buffer
	part := backups[0].Parts[0]
	if err := s.Dump(t.Context(), part.Snapshot, StreamName(part.Kind), &content); err != nil || content.String() != id {
		t.Errorf("content = %q, %v, want %q", &content, err, id)
	}
}

func TestStore(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	template := t.TempDir() // creating a repository takes restic seconds
	open := func(dir string) Store { return Open(Target{Location: dir}, "shop", password, "") }
	must(t, open(template).Ensure(t.Context()))
	writeBackup(t, open(template), "first", firstTime)
	for name, test := range map[string]func(*testing.T, Store){
		"wrong key": testWrongKey, "full target": testFullTarget, "interrupted": testInterrupted, "killed": testKilled, "expiry": testExpiry,
		"unreadable snapshot": testUnreadableSnapshot, "index format": testIndexIsWrittenInTheReleasedFormat,
		"versions of a later writer": testVersionsOfALaterWriter,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			if name == "full target" {
				mountSmallDisk(t, dir)
			}
			must(t, os.CopyFS(dir, os.DirFS(template)))
			test(t, open(dir))
		})
	}
}

func mountSmallDisk(t *testing.T, dir string) {
	testenv.RequirePrivileges(t)
	must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2m"))
	t.Cleanup(func() { must(t, syscall.Unmount(dir, 0)) })
}

func testWrongKey(t *testing.T, s Store) {
	wrong := s
	wrong.Password = "another password"
	_, saveErr := savePart(t.Context(), wrong, "second", writeText("second"))
	_, expireErr := wrong.Expire(t.Context(), Retention{})
	for _, err := range []error{wrong.Ensure(t.Context()), saveErr, expireErr} {
		if !errors.Is(err, restic.ErrWrongPassword) || strings.Contains(err.Error(), wrong.Password) {
			t.Errorf("error = %v, want %v", err, restic.ErrWrongPassword)
		}
	}
	assertOnlyBackup(t, s, "first")
}

func testFullTarget(t *testing.T, s Store) {
	_, err := savePart(t.Context(), s, "second", func(_ context.Context, w io.Writer) error {
		_, err := io.CopyN(w, rand.Reader, 4<<20)
		return err
	})
	if !errors.Is(err, restic.ErrFull) {
		t.Errorf("error = %v, want %v", err, restic.ErrFull)
	}
	if err := os.WriteFile(filepath.Join(s.Location, "filler"), make([]byte, 2<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the rest of the disk: error = %v, want %v", err, syscall.ENOSPC)
	}
	assertOnlyBackup(t, s, "first")
}

// moreThanAPipe can be written only once restic has locked the repository and started to read.
var moreThanAPipe = make([]byte, 2<<20)

func testInterrupted(t *testing.T, s Store) {
	broken := errors.New("the dump broke off")
	_, err := savePart(t.Context(), s, "second", func(_ context.Context, w io.Writer) error {
		_, err := w.Write(moreThanAPipe)
		return errors.Join(err, broken)
	})
	if !errors.Is(err, broken) {
		t.Errorf("error = %v, want %v", err, broken)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err = savePart(ctx, s, "third", func(ctx context.Context, w io.Writer) error {
		_, _ = w.Write(moreThanAPipe)
		cancel()
		return errors.New("no longer wanted")
	})
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("error = %v, want an interruption", err)
	}
	if snapshots, err := s.Snapshots(t.Context(), meshTag); len(snapshots) != 2 {
		t.Errorf("snapshots = %+v, %v, want the part and the index of the first backup", snapshots, err)
	}
	assertOnlyBackup(t, s, "first")
}

// A machine that loses power leaves a lock, and parts without an index.
func testKilled(t *testing.T, s Store) {
	_, err := savePart(t.Context(), s, "second", writeText("truncated"))
	must(t, err)
	cmd := exec.CommandContext(t.Context(), "restic", "--no-cache", "--repo", s.Location, "backup", "--stdin")
	cmd.Env = append(os.Environ(), "RESTIC_PASSWORD="+password)
	stdin, err := cmd.StdinPipe()
	must(t, errors.Join(err, cmd.Start()))
	_, err = stdin.Write(moreThanAPipe)
	must(t, errors.Join(err, cmd.Process.Kill()))
	_ = cmd.Wait()
	if locks, err := os.ReadDir(filepath.Join(s.Location, "locks")); len(locks) != 1 {
		t.Fatalf("locks = %v, %v, want one", locks, err)
	}

	_, err = s.Expire(t.Context(), Retention{Last: 1})
	must(t, err)
	if snapshots, err := s.Snapshots(t.Context(), meshTag); len(snapshots) != 2 {
		t.Errorf("snapshots = %+v, %v, want the part and the index of the first backup", snapshots, err)
	}
	assertOnlyBackup(t, s, "first")
}

func testExpiry(t *testing.T, s Store) {
	writeBackup(t, s, "second", firstTime.Add(time.Hour))
	if kept, err := s.Expire(t.Context(), Retention{Last: 1, Daily: 7}); err != nil || len(kept) != 1 {
		t.Errorf("kept = %+v, %v, want one", kept, err)
	}
	assertOnlyBackup(t, s, "second")
}

func testUnreadableSnapshot(t *testing.T, s Store) {
	names, err := filepath.Glob(filepath.Join(s.Location, "snapshots", "*"))
	must(t, err)
	content, err := os.ReadFile(names[0])
	must(t, errors.Join(err, os.WriteFile(names[0], []byte("garbage"), 0o600)))
	if _, err := s.Expire(t.Context(), Retention{Last: 1}); !errors.Is(err, restic.ErrUnreadable) {
		t.Errorf("error = %v, want %v", err, restic.ErrUnreadable)
	}
	if backups, err := s.List(t.Context()); !errors.Is(err, restic.ErrUnreadable) {
		t.Errorf("backups = %+v, %v, want %v", backups, err, restic.ErrUnreadable)
	}
	writeBackup(t, s, "second", firstTime.Add(time.Hour))
	assertOnlyBackup(t, s, "second")
	must(t, os.WriteFile(names[0], content, 0o600))
	if backups, err := s.List(t.Context()); err != nil || len(backups) != 2 {
		t.Errorf("backups after the repair = %+v, %v, want both", backups, err)
	}
}

// openOnS3 returns a store with one backup in a bucket that refuses the requests that isDenied selects.
func openOnS3(t *testing.T, backend *s3mem.Backend, isDenied func(*http.Request) bool) Store {
	t.Helper()
	must(t, backend.CreateBucket("bucket"))
	s3 := gofakes3.New(backend).Server()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDenied(r) {
			http.Error(w, "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>", http.StatusForbidden)
			return
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	target := Target{
		Location: server.URL + "/bucket/prefix/", AccessKey: "access", SecretKey: "secret", Region: "us-east-1",
		CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
	}
	must(t, CheckTarget(target))
	s := Open(target, "shop", password, t.TempDir())
	must(t, s.Ensure(t.Context()))
	writeBackup(t, s, "first", firstTime)
	return s
}

// Restic 0.14 repeats each refused request, which takes over a minute.
func TestLongRefusedListingIsNotAnEmptyTarget(t *testing.T) {
	t.Parallel()
	var denied atomic.Bool
	s := openOnS3(t, s3mem.New(), func(r *http.Request) bool {
		return denied.Load() && strings.HasSuffix(r.URL.Query().Get("prefix"), "/snapshots/")
	})
	denied.Store(true)
	if backups, err := s.List(t.Context()); err == nil || !strings.Contains(err.Error(), "Access Denied") {
		t.Errorf("backups = %+v, %v, want the refusal", backups, err)
	}
}

func TestStoreOnS3(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	backend := s3mem.New()
	s := openOnS3(t, backend, func(*http.Request) bool { return false })
	assertOnlyBackup(t, s, "first")
	if _, err := backend.HeadObject("bucket", "prefix/modules/shop/config"); err != nil {
		t.Errorf("the repository is not at prefix/modules/shop: %v", err)
	}
}

func TestRetain(t *testing.T) {
	var backups []Backup // twice a day, from Tuesday 1 January to Sunday 10 March
	for at := firstTime; at.Before(firstTime.AddDate(0, 2, 10)); at = at.Add(12 * time.Hour) {
		backups = slices.Insert(backups, 0, Backup{ID: at.Format("01-02T15"), Time: at})
	}
	for want, keep := range map[string]Retention{
		"03-10T15":                            {},
		"03-10T15 03-10T03 03-09T15":          {Last: 3},
		"03-10T15 03-10T03 03-09T15 03-08T15": {Last: 2, Daily: 3},
		"03-10T15 03-03T15 02-24T15":          {Last: 1, Weekly: 3},
		"03-10T15 03-09T15 02-28T15 01-31T15": {Last: 1, Daily: 2, Monthly: 9},
	} {
		var ids []string
		for _, backup := range Retain(backups, keep) {
			ids = append(ids, backup.ID)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("Retain(%+v) = %s, want %s", keep, got, want)
		}
	}
}
