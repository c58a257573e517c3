package compile

import (
	"testing"
)

const uvFixture = `version = 1
[[package]]
name = "app"
source = { editable = "." }
dependencies = [{ name = "words", extra = ["color"] }]
[package.dev-dependencies]
dev = [{ name = "lint" }]

[[package]]
name = "words"
version = "1.0"
source = { registry = "https://pypi.org/simple" }
wheels = [{ hash = "sha256:01" }]
[package.optional-dependencies]
color = [{ name = "paint", marker = "os_name == 'nt'" }]
check = [{ name = "lint" }]

[[package]]
name = "paint"
version = "2.0"
source = { registry = "https://pypi.org/simple" }
dependencies = [{ name = "words" }]
wheels = [{ hash = "sha256:02" }]

[[package]]
name = "lint"
version = "3.0"
`

const poetry1Fixture = `[[package]]
name = "Words"
version = "1.0"
files = [{ file = "w.whl", hash = "sha256:01" }]
[package.dependencies]
paint = { version = "*", optional = true, markers = "os_name == 'nt' and extra == 'color'" }
lint = { version = "*", optional = true }
[package.extras]
color = ["paint (>=2)"]
check = ["lint"]

[[package]]
name = "paint"
version = "2.0"
files = [{ file = "p.whl", hash = "sha256:02" }]

[[package]]
name = "lint"
version = "3.0"
`

const poetry2Fixture = `[[package]]
name = "words"
version = "1.0"
groups = ["main"]
files = [{ file = "w.whl", hash = "sha256:01" }]

[[package]]
name = "paint"
version = "2.0"
groups = ["main", "dev"]
markers = { main = "os_name == 'nt'" }
files = [{ file = "p.whl", hash = "sha256:02" }]

[[package]]
name = "lint"
version = "3.0"
groups = ["dev"]
`

func TestPythonLockBecomesRuntimeRequirements(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		files  files
		marker string
	}{
		"uv":       {pythonApp.withFile(uvLock, uvFixture), "(os_name == 'nt')"},
		"Poetry 2": {pythonApp.withFile(poetryLock, poetry2Fixture), "(os_name == 'nt')"},
		"Poetry 1": {
			files{poetryLock: poetry1Fixture, "pyproject.toml": "[tool.poetry.dependencies]\npython = '^3.9'\nwords = { version = '*', extras = ['color'] }\n"},
			`((os_name == 'nt' and os_name == "posix"))`,
		},
	} {
		j := mustPlan(t, Python, c.files, Options{Hermetic: true})
		got, _ := newSourceFiles(j.Source).read(generatedDirectory + "/hashed.txt")
		if want := "paint==2.0 ; " + c.marker + " --hash=sha256:02\nwords==1.0 --hash=sha256:01\n"; string(got) != want {
			t.Errorf("%s: requirements = %q, want %q", name, got, want)
		}
	}
}
