package guards

import (
	"archive/tar"
	"bytes"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	// styleBase is the last commit whose code is exempt from the rules of style.
	styleBase  = "5e05538f"
	maxColumns = 140
)

// styleFault identifies a fault by its text, so that it stays exempt when its code moves.
type styleFault struct{ remedy, text string }

// packageName matches the paths and qualifiers that change when a package moves.
var packageName = regexp.MustCompile(`(\b[a-z-]+/)+[a-z]+|\b[a-z]+\.`)

type styleFaults map[styleFault][]token.Position

// `make lint` runs this test. It covers tests and every build tag too.
func TestNewCodeHasOneStepOnEachLine(t *testing.T) {
	exempt := findStyleFaultsAt(t, styleBase)
	listed, err := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.go").Output()
	if err != nil {
		t.Fatal(err)
	}
	faults := styleFaults{}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(listed), "\x00"), "\x00") {
		source, err := os.ReadFile(name)
		if errors.Is(err, os.ErrNotExist) { // its deletion is not staged yet
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		faults.addFile(t, name, source)
	}
	for fault, places := range faults {
		if len(places) > len(exempt[fault]) {
			t.Errorf("%v: %s", withoutFilesOf(places, exempt[fault]), fault.remedy)
		}
	}
}

// withoutFilesOf narrows the places of a common fault to the files that have more of it than before.
func withoutFilesOf(places, earlier []token.Position) []token.Position {
	growth := map[string]int{}
	for _, p := range places {
		growth[p.Filename]++
	}
	for _, p := range earlier {
		growth[p.Filename]--
	}
	return slices.DeleteFunc(places, func(p token.Position) bool { return growth[p.Filename] <= 0 })
}

func findStyleFaultsAt(t *testing.T, commit string) styleFaults {
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("this clone lacks commit %s; run git fetch --unshallow", commit)
	}
	archive, err := exec.Command("git", "archive", commit, "*.go").Output()
	if err != nil {
		t.Fatal(err)
	}
	faults := styleFaults{}
	entries := tar.NewReader(bytes.NewReader(archive))
	for {
		header, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return faults
		}
		if err != nil {
			t.Fatal(err)
		}
		source, err := io.ReadAll(entries)
		if err != nil {
			t.Fatal(err)
		}
		if header.Typeflag == tar.TypeReg {
			faults.addFile(t, header.Name, source)
		}
	}
}

func (f styleFaults) addFile(t *testing.T, name string, source []byte) {
	if strings.Contains(name, "testdata/") {
		return
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	if ast.IsGenerated(file) {
		return
	}
	lines := strings.Split(string(source), "\n")
	add := func(remedy string, line int) {
		fault := styleFault{remedy, strings.Join(strings.Fields(packageName.ReplaceAllString(lines[line-1], "")), " ")}
		f[fault] = append(f[fault], token.Position{Filename: name, Line: line})
	}
	tagged := map[int]bool{} // a struct's tag cannot be wrapped
	for node := range ast.Preorder(file) {
		if field, ok := node.(*ast.Field); ok && field.Tag != nil {
			tagged[files.Position(field.Tag.Pos()).Line] = true
		}
		for _, rule := range styleRules {
			for _, found := range rule.find(node) {
				add(rule.remedy, files.Position(found.Pos()).Line)
			}
		}
	}
	for i, line := range lines {
		if !tagged[i+1] && utf8.RuneCountInString(line) > maxColumns {
			add("wrap the line at 140 columns", i+1)
		}
	}
}

func TestStyleRules(t *testing.T) {
	for name, c := range map[string]struct{ code, want string }{
		"two assignments":         {"a, b = x, y", "one value"},
		"two declarations":        {"a, b := x, y", "one value"},
		"swap":                    {"s[i], s[j] = s[j], s[i]", ""},
		"got and want":            {"got, want := f(), 1", ""},
		"error or other":          {"if err != nil || done { return }", "of its own"},
		"other or error":          {"if done || readErr != nil { return }", "of its own"},
		"call in a condition":     {"if flush(); done { return }", "out of the condition"},
		"unrelated assignment":    {"if t.Deleting = true; order == nil { return }", "out of the condition"},
		"tested assignment":       {"if t.Name, err = read(); err != nil { return }", ""},
		"chain":                   {"if err == nil { err = next() }", "first error"},
		"joined steps":            {"return errors.Join(write(), f.Sync())", "each call's error"},
		"joined Close":            {"return errors.Join(write(), f.Close())", ""},
		"result before its error": {"v, err := get()\nuse(v)\nreturn err", "before using"},
		"result after its error":  {"v, err := get()\nmust(err)\nuse(v)", ""},
		"partial read":            {"n, err := r.Read(p)\ntotal += n\nreturn err", ""},
		"long line":               {"// " + strings.Repeat("é", maxColumns), "wrap"},
		"full line":               {"// " + strings.Repeat("é", maxColumns-3), ""},
	} {
		t.Run(name, func(t *testing.T) {
			faults := styleFaults{}
			faults.addFile(t, "f.go", []byte("package p\nfunc f() {\n"+c.code+"\n}"))
			var got string
			for fault := range faults {
				got += fault.remedy
			}
			if !strings.Contains(got, c.want) || (c.want == "" && got != "") {
				t.Errorf("remedies = %q, want %q", got, c.want)
			}
		})
	}
}
