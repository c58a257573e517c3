package toolchain

import "regexp"

// stepOutput forwards a build step's output and saves one line as the error message in case the step fails.
// It saves the first line that contains a source position or the word "error". If no line does, it saves the
// last line.
type stepOutput struct {
	log        func(line string)
	summary    string
	foundError bool
}

// compilerError matches typical compiler diagnostics.
var compilerError = regexp.MustCompile(`(?i):\d+: |\berror\b`)

// maxSummary is the maximum length of an output line quoted in an error message. Longer lines are skipped.
// Truncating one could cut a secret in half, and redaction would then fail to recognise the secret.
const maxSummary = 300

func (o *stepOutput) writeLine(line string) {
	o.log(line)
	if !o.foundError && len(line) <= maxSummary {
		o.summary, o.foundError = line, compilerError.MatchString(line)
	}
}
