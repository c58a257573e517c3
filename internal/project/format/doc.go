// Package format has one parser for each file in which a project describes itself. A launch and a build use the same one, so
// that they cannot disagree about a file.
//
// The parsers do no I/O, and take text from textfile.Decode. They therefore accept more than npm, Cargo or BuildKit, which get the
// file as it was saved. [Review] reports those differences, and the files that nothing reads because of their names.
//
// Compose and env files are parsed by package composefile, and go.mod by golang.org/x/mod.
package format
