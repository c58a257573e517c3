package format

import (
	"regexp"
	"slices"
	"strings"
)

// Gemfile holds the literal declarations of a Gemfile. The file is a Ruby program, so a computed name or version is missing, and
// both branches of a condition count.
type Gemfile struct {
	Ruby string   // the version range
	Gems []string // without those that are only in the groups development and test
}

// rubyToken matches a comment, a string, a symbol, a keyword argument, a word, or the punctuation that ends or continues a statement.
var rubyToken = regexp.MustCompile(`#.*|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|:\w+ *=>|:\w+|\w+:?|[\n;,=]`)

// rubyStatements splits a program into the tokens of each statement. It drops brackets and commas, and writes ":key =>" as "key:".
func rubyStatements(text string) (statements [][]string) {
	var current []string
	var continues bool
	for _, token := range rubyToken.FindAllString(text+"\n;", -1) {
		switch {
		case token[0] == '#', token == "\n" && continues:
			continue
		case token == "\n", token == ";":
			if current != nil {
				statements = append(statements, current)
			}
			current = nil
		case strings.HasSuffix(token, "=>"):
			current = append(current, strings.Trim(token, ": =>")+":")
		case token != ",":
			current = append(current, token)
		}
		continues = token == ","
	}
	return statements
}

// rubyLiterals returns the values of the leading strings and symbols.
func rubyLiterals(tokens []string) (values []string) {
	for _, token := range tokens {
		if !strings.ContainsAny(token[:1], `"':`) || strings.Contains(token, "#{") {
			break
		}
		values = append(values, strings.Trim(token, `"':`))
	}
	return values
}

// namesOnlyDevelopmentGroups reports whether the arguments at the start of tokens exclude production.
func namesOnlyDevelopmentGroups(tokens []string) (found bool) {
	for _, token := range tokens {
		switch name := strings.Trim(token, `"':`); {
		case token == "do", strings.HasSuffix(token, ":"):
			return found
		case name == "development", name == "test":
			found = true
		case token != "i" && token != "w": // of %i[] and %w[]
			return false
		}
	}
	return found
}

func opensRubyBlock(statement []string) bool {
	value := statement[slices.Index(statement, "=")+1:]
	startsBlock := func(tokens []string) bool {
		return len(tokens) > 0 && slices.Contains([]string{"if", "unless", "case", "begin", "def", "while"}, tokens[0])
	}
	return slices.Contains(statement, "do") || startsBlock(statement) || startsBlock(value)
}

// ParseGemfile reads a Gemfile without running it.
func ParseGemfile(text string) (file Gemfile) {
	excluded := []bool{false} // for the file, and each open block
	for _, statement := range rubyStatements(text) {
		isExcluded := excluded[len(excluded)-1]
		if i := slices.IndexFunc(statement, func(token string) bool { return token == "group" || token == "group:" || token == "groups:" }); i >= 0 {
			isExcluded = namesOnlyDevelopmentGroups(statement[i+1:])
		}
		switch arguments := rubyLiterals(statement[1:]); {
		case statement[0] == "ruby" && file.Ruby == "":
			file.Ruby = strings.Join(arguments, ", ")
		case statement[0] == "gem" && arguments != nil && !isExcluded:
			file.Gems = append(file.Gems, arguments[0])
		}
		if opensRubyBlock(statement) {
			excluded = append(excluded, isExcluded)
		}
		if slices.Contains(statement, "end") && len(excluded) > 1 {
			excluded = excluded[:len(excluded)-1]
		}
	}
	return file
}
