package snapshot

import (
	"fmt"
	"strings"
	"testing"
)

// webWith returns a script that writes a Compose project whose only service has the given keys.
func webWith(keys string) string {
	return composeModule + `put compose.yaml 'services: {web: {image: "a:1", ` + keys + `}}'; `
}

const editedDotEnv = `put .env KEY=sample; commit; put .env KEY=canary`

func TestSnapshotHasTheCommittedDotEnv(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, file, want string }{
		"edited":                 {plainModule + editedDotEnv, ".env", "KEY=sample"},
		"staged":                 {plainModule + editedDotEnv + `; git add .env`, ".env", "KEY=sample"},
		"hidden from git status": {plainModule + editedDotEnv + `; git update-index --skip-worktree .env`, ".env", "KEY=sample"},
		"never committed":        {plainModule + `put .env KEY=canary; git init -q; git add -A`, ".env", ""},
		"git-crypt":              {plainModule + `put .env '\0GITCRYPT\0'; commit; put .env KEY=canary`, ".env", ""},
		"env_file":               {webWith(`env_file: .env`) + editedDotEnv, ".env", "KEY=sample"},
		"interpolated":           {webWith(`environment: {A: $KEY}`) + editedDotEnv, ".env", "KEY=sample"},
		"beside a Compose file": {
			`put module.json '{"name": "shop", "compose": {"files": ["a/compose.yaml"]}}'; put a/compose.yaml 'services: {web: {image: "a:1", env_file: .env}}'
			put a/.env KEY=sample; commit; put a/.env KEY=canary`, "a/.env", "KEY=sample",
		},
		"unedited in a submodule": {plainModule + `commit; put lib/a.env KEY=sample; cd lib; commit`, "lib/a.env", "KEY=sample"},
		"unedited with CRLF":      {plainModule + `put .gitattributes '* text'; put a.env 'KEY=sample\r\n'; commit`, "a.env", "KEY=sample\n"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			files := unpack(t, listAfter(t, t.TempDir(), c.script))
			if files[c.file] != c.want {
				t.Errorf("%s = %q, want %q", c.file, files[c.file], c.want)
			}
		})
	}
}

func TestSnapshotRefusesEnvEditsThatWouldNotApply(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, file string }{
		"for production":      {plainModule + `put .env.production; commit; put .env.production KEY=canary`, ".env.production"},
		"in a subdirectory":   {plainModule + `put api/.env; commit; put api/.env KEY=canary`, "api/.env"},
		"only staged":         {plainModule + `commit; put db.env KEY=canary; git add db.env; put db.env KEY=canary2`, "db.env"},
		"deleted variable":    {plainModule + `put .env DEBUG=1; commit; put .env KEY=canary`, ".env"},
		"emptied password":    {plainModule + `put .env PASSWORD=sample; commit; put .env 'PASSWORD=\nKEY=canary'`, ".env"},
		"unused by Compose":   {webWith(`init: true`) + editedDotEnv, ".env"},
		"mounted":             {webWith(`env_file: .env, volumes: ["./.env:/app/.env:ro"]`) + editedDotEnv, ".env"},
		"unusual name":        {webWith(`env_file: web.vars`) + `put web.vars A=1; commit; put web.vars KEY=canary`, "web.vars"},
		"unusual without git": {webWith(`env_file: web.vars`) + `put web.vars KEY=canary`, "web.vars"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			err := listAfter(t, dir, c.script).Prepare(t.Context())
			problem, remedy, found := strings.Cut(fmt.Sprint(err), "run: ")
			if !found || !strings.Contains(problem, c.file+" has uncommitted content") {
				t.Fatalf("error = %v, want a refusal of %s", err, c.file)
			}
			if files := fmt.Sprint(unpack(t, listAfter(t, dir, remedy))); strings.Contains(files, "canary") {
				t.Errorf("files after %s = %s, want none with the secret", remedy, files)
			}
		})
	}
}
