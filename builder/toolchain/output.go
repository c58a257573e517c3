package toolchain

import "regexp"

// stepOutput forwards a step's output and records the line that best explains a failure: the first one with a
// source position or the word "error", or else the last.
type stepOutput struct {
	log        func(line string)
	summary    string
	foundError bool
}

// compilerError matches typical compiler diagnostics.
var compilerError = regexp.MustCompile(`(?i):\d+: |\berror\b`)

// maxSummary is the longest line that fits in an error message. Longer lines are skipped instead of
// truncated, because a truncated secret would escape the later redaction.
const maxSummary = 300

func (o *stepOutput) writeLine(line string) {
	o.log(line)
	if !o.foundError && len(line) <= maxSummary {
		o.summary, o.foundError = line, compilerError.MatchString(line)
	}
}
