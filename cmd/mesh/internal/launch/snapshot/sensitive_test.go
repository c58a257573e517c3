package snapshot

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/text/encoding/unicode"

	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const postgresDump = "--\n-- PostgreSQL database dump\n--\n"

func newRecoveryKey(t *testing.T) (backupfile.Key, string) {
	identity, err := age.GenerateX25519Identity() //nolint:staticcheck // users still have such keys
	check(t, err)
	key, err := backupfile.ReadKey(strings.NewReader(identity.String()))
	check(t, err)
	return key, key.Text("home", time.Now())
}

func TestClassifyRecognisesFilesByContent(t *testing.T) {
	t.Parallel()
	key, keyText := newRecoveryKey(t)
	wideKey, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(keyText)
	check(t, err)
	token := rand.Text() + rand.Text()
	context, err := json.MarshalIndent(apiclient.ContextFile{URL: "https://a", Fingerprint: "sha256:1", Token: token}, "", "  ")
	check(t, err)
	var encrypted, zipped bytes.Buffer
	_, err = backupfile.Create(&encrypted, key.Recipient(), time.Now())
	check(t, err)
	zipper := gzip.NewWriter(&zipped)
	_, err = io.Copy(zipper, io.MultiReader(strings.NewReader(postgresDump), io.LimitReader(rand.Reader, 2*maxCredentialBytes)))
	check(t, err)
	check(t, zipper.Close())
	for name, c := range map[string]struct {
		content string
		want    sensitiveKind
	}{
		"recovery key":         {keyText, recoveryKey},
		"from PowerShell":      {wideKey, recoveryKey},
		"without its comments": {ageKeyPattern.FindString(keyText) + "\n", ageKey},
		"context file":         {string(context), contextFile},
		"scraper's token":      {token + "\n", operatorToken},
		"invitation":           {"mesh-host join " + api.JoinToken{Mesh: "home", Nonce: "1"}.String() + "\n", invitation},
		"backup":               {encrypted.String(), backup},
		"custom dump":          {"PGDMP\x01\x10", sqlDump},
		"large dump":           {postgresDump + strings.Repeat("1\n", maxCredentialBytes), sqlDump},
		"compressed dump":      {zipped.String(), sqlDump},
		"pg_dumpall with CRLF": {"--\r\n-- PostgreSQL database cluster dump\r\n", sqlDump},
		"MySQL":                {"-- MySQL dump 10.13\n", sqlDump},
		"MariaDB":              {"/*M!999999\\- enable the sandbox mode */ \n-- MariaDB dump 10.19\n", sqlDump},
		"Redis":                {"REDIS0012\xfa\x09redis-ver", redisDump},
		"migration":            {"-- CreateTable\nCREATE TABLE `a` (id int);\n", ""},
		"env example":          {"REDIS_URL=\n", ""},
		"manual":               {"A key starts with AGE-SECRET-KEY-1, and a dump with:\n" + postgresDump, ""},
		"example of a context": {`{"url": "https://a", "fingerprint": "…", "token": "TOKEN"}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := classify(worktree.Text(c.content)); got != c.want {
				t.Errorf("kind = %q, want %q", got, c.want)
			}
		})
	}
}

func TestSnapshotOmitsAndNamesSensitiveFiles(t *testing.T) {
	t.Parallel()
	const (
		dump  = `put public/a.txt 'PGDMP'; `
		redis = `put compose.yaml 'services: {r: {image: "redis:8", volumes: ["./redis:/data"]}}'; put redis/dump.rdb 'REDIS0012\372'; cp redis/dump.rdb a.rdb`
	)
	for name, c := range map[string]struct{ script, files, note string }{
		"without git":         {plainModule + dump + `mv ../key a.txt`, "module.json", "a.txt (a recovery key), public/a.txt (a database dump);"},
		"untracked":           {plainModule + `commit; ` + dump + `mv ../key a.txt`, "module.json", "a.txt (a recovery key), public/a.txt (a database dump);"},
		"tracked dump":        {plainModule + dump + `commit`, "module.json public/a.txt", ""},
		"data of the project": {plainModule + redis, "compose.yaml module.json redis/dump.rdb", "it: a.rdb (a Redis dump);"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := listAfter(t, newDirectoryBesideKey(t), c.script)
			if got := strings.Join(slices.Sorted(maps.Keys(unpack(t, s))), " "); got != c.files {
				t.Errorf("files = %q, want %q", got, c.files)
			}
			wantNotes(t, s, c.note)
		})
	}
}

// newDirectoryBesideKey returns an empty directory, from which ../key is a recovery key.
func newDirectoryBesideKey(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "site")
	_, text := newRecoveryKey(t)
	check(t, os.Mkdir(dir, 0o700))
	check(t, os.WriteFile(filepath.Join(dir, "../key"), []byte(text), 0o600))
	return dir
}

func TestSnapshotRefusesATrackedRecoveryKey(t *testing.T) {
	t.Parallel()
	dir := newDirectoryBesideKey(t)
	listAfter(t, dir, plainModule+`commit; mv ../key a.txt`)
	_, err := worktree.Git(t.Context(), dir, "add", "a.txt")
	check(t, err)
	if _, err := List(t.Context(), dir, ""); !strings.Contains(fmt.Sprint(err), "git rm --cached 'a.txt'") {
		t.Errorf("error = %v, want a refusal of a.txt", err)
	}
	listAfter(t, dir, `git rm -q --cached a.txt`)
}

func TestSnapshotRefusesToStartADatabaseWithoutItsSeed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, want string }{
		"mounted directory": {`put compose.yaml 'volumes: ["./db:/docker-entrypoint-initdb.d:ro"]'`, "run git init && git add --all"},
		"mounted file":      {`put compose.yaml '  - ./db/a.sql:/docker-entrypoint-initdb.d/a.sql'; git init -q; git add module.json`, "run git add 'db/a.sql'"},
		"long syntax":       {`put compose.yaml '  source: ./db\n  target: /docker-entrypoint-initdb.d'`, "db/a.sql initialises a database"},
		"copied":            {`put db/Dockerfile 'COPY *.sql /docker-entrypoint-initdb.d/'`, "db/a.sql initialises a database"},
		"another directory": {`put compose.yaml '  - ./init:/docker-entrypoint-initdb.d\n# - ./db:/docker-entrypoint-initdb.d'`, "<nil>"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := listAfter(t, t.TempDir(), plainModule+`put db/a.sql PGDMP; `+c.script)
			if err := s.Prepare(t.Context()); !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("error = %v, want %q", err, c.want)
			}
		})
	}
}
