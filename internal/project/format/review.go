package format

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/textfile"
)

// The files that decide a plan.
const (
	// decodedFiles reach only parsers that Mesh feeds with decoded text.
	decodedFiles = `Procfile requirements.txt runtime.txt Pipfile app.json fly.toml netlify.toml mise.toml .mise.toml .tool-versions .nvmrc
		.node-version .python-version .ruby-version .php-version .bun-version .hugo-version .env .env.example .env.sample .env.template .env.dist
		compose.yaml compose.yml docker-compose.yaml docker-compose.yml compose.override.yaml compose.override.yml docker-compose.override.yaml
		docker-compose.override.yml pom.xml index.html module.json`
	// rawFiles also reach a tool such as npm or BuildKit, as they were saved.
	rawFiles = `Dockerfile Containerfile .dockerignore .gitignore package.json package-lock.json pnpm-lock.yaml pnpm-workspace.yaml yarn.lock
		bun.lock pyproject.toml uv.lock poetry.lock Cargo.toml Cargo.lock rust-toolchain.toml hugo.toml manage.py app.py main.py go.mod go.work
		go.sum Gemfile Gemfile.lock config.ru composer.json composer.lock mix.exs build.gradle build.gradle.kts`
)

// Review describes the files of one directory that will be missed or misread, each with its remedy. A message starts with the
// file's name. read returns a file as it was saved.
func Review(names []string, read func(name string) []byte) (problems []string) {
	for known := range strings.FieldsSeq(decodedFiles + " " + rawFiles) {
		if !slices.Contains(names, known) {
			if i := slices.IndexFunc(names, func(name string) bool { return isMisspelling(name, known) }); i >= 0 {
				problems = append(problems, fmt.Sprintf("%s is not read; to use it, rename it to %s", names[i], known))
			}
		} else if problem := reviewContent(known, read(known)); problem != "" {
			problems = append(problems, known+" "+problem)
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

func reviewContent(name string, data []byte) string {
	text := textfile.Decode(data)
	switch {
	case strings.Contains(text, "\x00"):
		return "is binary, or all or part of it is UTF-16 without a byte order mark; save it as UTF-8"
	case slices.Contains(strings.Fields(rawFiles), name) && (slices.Contains(data, 0) || textfile.HasCRLineEnds(data)):
		return "is UTF-16 or has CR line ends, which its tools cannot read; save it as UTF-8 with LF"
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
