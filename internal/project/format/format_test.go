package format

import (
	"fmt"
	"strings"
	"testing"
)

type parserCases map[string]struct{ text, want string }

func (cases parserCases) run(t *testing.T, describe func(text string) string) {
	t.Parallel()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if got := strings.Join(strings.Fields(describe(c.text)), " "); got != c.want {
				t.Errorf("result = %q, want %q", got, c.want)
			}
		})
	}
}

var requirementCases = parserCases{
	"name and extras": {"Flask_Login[a, b] >= 1.0, <2 # why", "flask-login [a b] >=1.0,<2"},
	"continuation":    {"a==1 \\\n  --hash=sha256:00\n", "a [] ==1"},
	"marker":          {`a; os_name == "nt"`, "a []"},
	"URL":             {"git+https://example.org/a.git", "[]"},
	"local package":   {"-e ./lib[x]", "[] ./lib"},
	"circular files":  {"-r sub/base.txt", "[] b [] []"},
	"constraints":     {"-c sub/base.txt", "[]"},
}

func TestReadRequirements(t *testing.T) {
	requirementCases.run(t, func(text string) (described string) {
		files := map[string]string{"top.txt": text, "sub/base.txt": "b\n-r ../top.txt"}
		all, _ := ReadRequirements("top.txt", func(name string) (string, error) { return files[name], nil })
		for _, r := range all {
			described += fmt.Sprintln(r.Name, r.Extras, r.Versions, r.Path)
		}
		return described
	})
}

func TestReadRequirementsPutsIncludedLinesInPlace(t *testing.T) {
	t.Parallel()
	files := map[string]string{"top.txt": "-r sub/a.txt\n--index-url last", "sub/a.txt": "-r b.txt\nflask", "sub/b.txt": "--index-url first"}
	all, err := ReadRequirements("top.txt", func(name string) (string, error) { return files[name], nil })
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, r := range all {
		lines = append(lines, r.Text)
	}
	if got, want := strings.Join(lines, "|"), "-r sub/a.txt|-r b.txt|--index-url first|flask|--index-url last"; got != want {
		t.Errorf("lines = %s, want %s", got, want)
	}
}

var gemfileCases = parserCases{
	"version range":      {"ruby '>= 3.1', '< 3.4' # '2'", ">= 3.1, < 3.4 []"},
	"computed version":   {"ruby file: '.ruby-version'\nruby File.read('v')", "[]"},
	"parentheses":        {`gem("pg")`, "[pg]"},
	"nested blocks":      {"group :test do\nif x\ngem 'a'\nend\ngem 'b' if y\nend\ngem 'c'", "[c]"},
	"production as well": {"group :development, :production do\ngem 'a'\nend\ngem 'b', group: [:test, :production]", "[a b]"},
	"group argument":     {"gem 'a',\n  :group => :test\ngem 'b', groups: %i[development test], require: false", "[]"},
}

func TestParseGemfile(t *testing.T) {
	gemfileCases.run(t, func(text string) string {
		file := ParseGemfile(text)
		return fmt.Sprintln(file.Ruby, file.Gems)
	})
}

var procfileCases = parserCases{
	"letter case":    {"Web: a\nRELEASE: b\nMail: c", "web [{1 web a} {2 release b} {3 Mail c}]"},
	"no-break space": {"web:\u00a0a", "web [{1 web a}]"},
	"one worker":     {"# c\nrelease: a\nbot: b", "bot [{2 release a} {3 bot b}]"},
	"two workers":    {"a: x\nb: y", "[{1 a x} {2 b y}]"},
	"invalid line":   {"web:", "[{1 }]"},
}

func TestParseProcfile(t *testing.T) {
	procfileCases.run(t, func(text string) string {
		file := ParseProcfile(text)
		return fmt.Sprintln(file.Main(), file)
	})
}

var dockerfileCases = parserCases{
	"inherited stage": {"FROM a AS base\nENV P=1\nCMD run\nFROM b AS other\nENV Q=2\nFROM base", "a map[P:1] run"},
	"arguments":       {"ARG B=a P=1\nFROM $B\nARG P\nenv D=\"/d\" \\\n P=$P\nENV F $D/f", "a map[D:/d F:/d/f P:1]"},
	"last command":    {"FROM a\nCMD old\nCMD [\"new\"]\nENTRYPOINT [\"init\"]", "a map[] init new"},
	"new entrypoint":  {"FROM a AS base\nCMD old\nFROM base\nENTRYPOINT [\"new\"]", "a map[] new"},
	"health check":    {"FROM a\nHEALTHCHECK \\\n CMD probe", "a map[]"},
	"heredoc":         {"FROM a\nRUN <<E\nfrom b import c\nE\n", "a map[]"},
}

func TestDockerfileImage(t *testing.T) {
	dockerfileCases.run(t, func(text string) string {
		file, err := ParseDockerfile(text)
		if err != nil {
			return err.Error()
		}
		image := file.Image()
		return fmt.Sprintln(image.Base, image.Env, image.StartCommand())
	})
}

func TestXMLValues(t *testing.T) {
	parserCases{
		"comment":           {`<a id="1"><!-- <id>2</id> --><id> 3 </id></a>`, "[1 3]"},
		"declared encoding": {`<?xml version="1.0" encoding="utf-16"?><id>1</id>`, "[1]"},
	}.run(t, func(text string) string { return fmt.Sprint(XMLValues(text, "id")) })
}

func TestReview(t *testing.T) {
	parserCases{
		"Notepad's extension":   {"Procfile.txt=", "Procfile.txt is not read; to use it, rename it to Procfile"},
		"both names":            {"Procfile procfile=", ""},
		"lower-case dockerfile": {"dockerfile=", ""},
		"appended UTF-16":       {".gitignore=a\nb\x00", ".gitignore is binary, or all or part of it is UTF-16 without a byte order mark; save it as UTF-8"},
		"invalid JSON":          {"app.json={\n", "app.json is invalid: line 2: unexpected end of JSON input; correct it"},
	}.run(t, func(text string) string {
		names, content, _ := strings.Cut(text, "=")
		return strings.Join(Review(strings.Fields(names), func(string) []byte { return []byte(content) }), " ")
	})
}

func FuzzParsers(f *testing.F) {
	for _, cases := range []parserCases{requirementCases, gemfileCases, procfileCases, dockerfileCases} {
		for _, c := range cases {
			f.Add(c.text)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, r := range ParseRequirements(text) {
			if r.Name != PythonPackageName(r.Name) {
				t.Errorf("name = %q, want it normalised", r.Name)
			}
		}
		for _, process := range ParseProcfile(text) {
			if (process.Name == "") != (process.Command == "") {
				t.Errorf("process = %+v, want both a name and a command, or neither", process)
			}
		}
		for _, gem := range ParseGemfile(text).Gems {
			if !strings.Contains(text, gem) {
				t.Errorf("gem = %q, want a part of the file", gem)
			}
		}
		file, _ := ParseDockerfile(text)
		file.Image()
		XMLValues(text, "id")
		Review([]string{"app.json", "fly.toml"}, func(string) []byte { return []byte(text) })
	})
}
