// Package cmdline interprets the command line: synopses, shared flags, the module of the working directory, and
// usage errors with their suggestions.
package cmdline

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// Synopsis is a command's parsed Use line, such as "history MODULE [--limit N] | history NODE".
type Synopsis struct {
	forms [][]parameter     // the positional parameters of each alternative
	Flags map[string]string // the placeholder of each flag that has one, by flag name
}

// parameter is a positional parameter. "[MODULE | NODE]…" has two placeholders, and repeats.
type parameter struct {
	placeholders []string
	repeats      bool
}

var flagPlaceholder = regexp.MustCompile(`--([a-z-]+) ([A-Z][A-Z@]*)`)

// ParseSynopsis parses the Use line of a command.
func ParseSynopsis(cmd *cobra.Command) Synopsis {
	s := Synopsis{Flags: map[string]string{}}
	for _, found := range flagPlaceholder.FindAllStringSubmatch(cmd.Use, -1) {
		s.Flags[found[1]] = found[2]
	}
	var form []parameter
	words := splitOutsideBrackets(cmd.Use)
	for i := 0; i < len(words); i++ {
		switch word := words[i]; {
		case word == "|":
			s.forms, form = append(s.forms, form), nil
		case word == cmd.Name() && form == nil, strings.HasPrefix(word, "[-"):
		case strings.HasPrefix(word, "-"):
			if flagTakesValue(cmd, word) {
				i++
			}
		default:
			form = append(form, parseParameter(word))
		}
	}
	s.forms = append(s.forms, form)
	return s
}

func splitOutsideBrackets(text string) []string {
	depth := 0
	var words []string
	for field := range strings.FieldsSeq(text) {
		if depth > 0 {
			words[len(words)-1] += field
		} else {
			words = append(words, field)
		}
		depth += strings.Count(field, "[") - strings.Count(field, "]")
	}
	return words
}

func flagTakesValue(cmd *cobra.Command, word string) bool {
	flag := cmd.Flags().Lookup(strings.TrimPrefix(word, "--"))
	if len(word) == len("-f") {
		flag = cmd.Flags().ShorthandLookup(word[1:])
	}
	return flag != nil && flag.NoOptDefVal == ""
}

func parseParameter(word string) parameter {
	once := strings.NewReplacer("…", "", "...", "").Replace(word)
	p := parameter{repeats: once != word}
	if strings.HasPrefix(once, "[") && strings.HasSuffix(once, "]") {
		once = once[1 : len(once)-1]
	}
	p.placeholders = strings.Split(once, "|")
	return p
}

// PlaceholdersAt returns what the argument at the given position may be, in any form of the command.
func (s Synopsis) PlaceholdersAt(position int) (placeholders []string) {
	for _, form := range s.forms {
		if last := len(form) - 1; position <= last || (last >= 0 && form[last].repeats) {
			placeholders = append(placeholders, form[min(position, last)].placeholders...)
		}
	}
	return placeholders
}
