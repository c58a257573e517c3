package affected

import (
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// checkout has a test in each package. The module's path is m.
var checkout = map[string]string{
	"doc.go":                        "package m",
	"base/base.go":                  "package base",
	"base/a_test.go":                "package base",
	"lib/lib.go":                    "package lib\nimport _ \"m/base\"\n//go:embed all:static sub/*.txt\nvar files embed.FS",
	"lib/a_test.go":                 `package lib; const escape = "../../etc/passwd"`,
	"lib/sub/a_test.go":             `package sub; var commits = first + ".." + last`,
	"cmd/tool-a/main.go":            `package main; import _ "m/lib"`,
	"cmd/tool-a/a_test.go":          "package main",
	"builds/a_test.go":              `package builds; var program = "../cmd/tool-" + name`,
	"helped/a_test.go":              `package helped_test; import _ "m/helper"; var program = "testdata/app"`,
	"helped/testdata/app/main.go":   `package main; import _ "m/deleted"`,
	"helper/helper.go":              "package helper",
	"reads/a_test.go":               `package reads; var a, b, c = "../pages/guide.md", "../modules/*/module.json", "../base/testdata"`,
	"modules/a_test.go":             `package modules; var program = "web/server"`,
	"modules/web/server/main.go":    "package main",
	"guards/a_test.go":              `package guards; const root = ".."`,
	"e2e/a_test.go":                 `package e2e; const source = ".."`,
	"broken/a_test.go":              "package broken\nimport _ \"m/helper\"\nfunc {",
	".cache/copy/a_test.go":         `package copy; import _ "m/base"`,
	"lib/node_modules/x/a_test.go":  `package x; import _ "m/base"`,
	"base/testdata/example/main.go": "not Go",
}

func TestSelectFollowsEachKindOfDependency(t *testing.T) {
	files := fstest.MapFS{}
	for name, text := range checkout {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	// The packages at each distance, separated by bars.
	for name, c := range map[string]struct{ changed, want string }{
		"nothing":                     {"", "||"},
		"code":                        {"base/base.go", "base|lib|builds cmd/tool-a e2e guards"},
		"a test":                      {"base/a_test.go", "base||guards"},
		"testdata that another reads": {"base/testdata/example/main.go", "base|reads|guards"},
		"an embedded file":            {"lib/static/css/a.css", "lib|cmd/tool-a|builds e2e guards"},
		"one in another package":      {"lib/sub/a.txt", "lib/sub|cmd/tool-a lib|builds e2e guards"},
		"a program":                   {"cmd/tool-a/main.go", "cmd/tool-a|builds|e2e guards"},
		"a program below the package": {"modules/web/server/main.go", "|modules|e2e guards"},
		"an import of tests":          {"helper/helper.go", "|broken helped|e2e guards"},
		"a deleted package":           {"deleted/deleted.go", "||e2e guards helped"},
		"a page that a test reads":    {"pages/guide.md", "|reads|guards"},
		"another page":                {"README.md", "||guards"},
		"a file behind a wildcard":    {"modules/web/module.json", "modules|reads|e2e guards"},
		"an unknown file":             {"go.sum base/a_test.go", "base||broken builds cmd/tool-a e2e guards helped lib lib/sub modules reads"},
	} {
		t.Run(name, func(t *testing.T) {
			selection, err := Select(files, "m", strings.Fields(c.changed))
			if err != nil {
				t.Fatal(err)
			}
			byDistance := make([]string, Indirect+1)
			for _, dir := range slices.Sorted(maps.Keys(selection.Packages)) {
				distance := selection.Packages[dir]
				byDistance[distance] = strings.TrimSpace(byDistance[distance] + " " + dir)
			}
			if got := strings.Join(byDistance, "|"); got != c.want {
				t.Errorf("packages = %q, want %q", got, c.want)
			}
		})
	}
}

func TestChangedFilesAreThoseOfTheBranchAndTheWorkTree(t *testing.T) {
	dir := t.TempDir()
	prepare := exec.Command("sh", "-ec", `
commit() { git add --all; git -c user.name=a -c user.email=a@example.org commit -qm change; }
git init -q -b main
for name in same edited renamed deleted; do echo $name >$name; done
echo ignored >.gitignore
commit
git branch work
touch only-on-main; commit
git switch -q work
git mv renamed 'new näme'; commit
echo more >>edited; rm deleted; touch untracked ignored`)
	prepare.Dir = dir
	prepare.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_NOSYSTEM=1")
	if out, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	got, err := ChangedFiles(t.Context(), dir, "main")
	if want := []string{"deleted", "edited", "new näme", "renamed", "untracked"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("ChangedFiles = %q, %v; want %q", got, err, want)
	}
	if _, err := ChangedFiles(t.Context(), dir, "typo"); err == nil || !strings.Contains(err.Error(), "BASE=") {
		t.Errorf("err = %v, want one that names the remedy", err)
	}
}
