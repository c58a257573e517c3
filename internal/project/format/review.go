package format

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/textfile"
)

// form is a set of ways to save a text.
type form int

const (
	utf16 form = 1 << iota
	byteOrderMark
	crLineEnds
)

// knownFiles lists the files that decide a plan, with the program that also reads them and the forms that it does not accept.
var knownFiles = []struct {
	names, reader string
	rejects       form
}{
	{names: `Procfile requirements.txt runtime.txt Pipfile app.json fly.toml netlify.toml mise.toml .mise.toml .tool-versions .nvmrc .node-version
		.python-version .ruby-version .php-version .bun-version .hugo-version .env .env.example .env.sample .env.template .env.dist
		compose.yaml compose.yml docker-compose.yaml docker-compose.yml compose.override.yaml compose.override.yml docker-compose.override.yaml
		docker-compose.override.yml pom.xml index.html`},
	{"module.json", "Mesh", utf16 | byteOrderMark},
	{"Dockerfile Containerfile .dockerignore", "BuildKit", utf16 | crLineEnds},
	{".gitignore", "git", utf16 | crLineEnds},
	{"package.json package-lock.json pnpm-lock.yaml pnpm-workspace.yaml yarn.lock bun.lock", "the package manager", utf16},
	{"pyproject.toml uv.lock poetry.lock Cargo.toml Cargo.lock rust-toolchain.toml hugo.toml", "a TOML parser", utf16 | crLineEnds},
	{"manage.py app.py main.py", "Python", utf16},
	{"go.mod go.work go.sum", "Go", utf16 | byteOrderMark | crLineEnds},
	{"Gemfile Gemfile.lock config.ru", "Ruby", utf16 | crLineEnds},
	{"composer.json composer.lock", "Composer", utf16 | byteOrderMark},
	{"mix.exs build.gradle build.gradle.kts", "the build tool", utf16},
}

// Review describes the files of one directory that will be missed or misread, each with its remedy. A message starts with the
// file's name. read returns a file as it was saved.
func Review(names []string, read func(name string) []byte) (problems []string) {
	for _, row := range knownFiles {
		for known := range strings.FieldsSeq(row.names) {
			if !slices.Contains(names, known) {
				if i := slices.IndexFunc(names, func(name string) bool { return isMisspelling(name, known) }); i >= 0 {
					problems = append(problems, fmt.Sprintf("%s is not read; to use it, rename it to %s", names[i], known))
				}
			} else if problem := reviewContent(known, read(known), row.reader, row.rejects); problem != "" {
				problems = append(problems, known+" "+problem)
			}
		}
	}
	return problems
}

// isMisspelling reports whether a name differs from a known one in letter case, or by the extension that Notepad adds.
func isMisspelling(name, known string) bool {
	if name == "dockerfile" { // Docker accepts it too
		return false
	}
	return strings.EqualFold(name, known) || strings.EqualFold(name, known+".txt")
}

func reviewContent(name string, data []byte, reader string, rejects form) string {
	text := textfile.Decode(data)
	switch {
	case strings.Contains(text, "\x00"):
		return "is binary, or all or part of it is UTF-16 without a byte order mark; save it as UTF-8"
	case rejects&utf16 != 0 && textfile.IsUTF16(data):
		return "is UTF-16, which " + reader + " cannot read; save it as UTF-8"
	case rejects&byteOrderMark != 0 && textfile.HasBOM(data):
		return "has a byte order mark, which " + reader + " cannot read; save it as UTF-8 without one"
	case rejects&crLineEnds != 0 && textfile.HasCRLineEnds(data):
		return "has CR line ends, which " + reader + " cannot read; save it with LF"
	case text == "", name == "module.json": // package schema explains its errors
		return ""
	}
	var err error
	switch path.Ext(name) {
	case ".json":
		err = ParseJSON(text, new(any))
	case ".toml":
		err = ParseTOML(text, new(any))
	}
	if err != nil {
		return fmt.Sprintf("is invalid: %v; correct it", err)
	}
	return ""
}
