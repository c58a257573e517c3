// Package yamlerror completes the position in a YAML syntax error.
package yamlerror

import (
	"errors"
	"fmt"

	"go.yaml.in/yaml/v4"
)

// WithStart adds the line on which the broken construct starts. The library names only the line where it gave up, which for an
// unclosed quote is the end of the file.
func WithStart(err error) error {
	if syntax, ok := errors.AsType[*yaml.LoadError](err); ok && syntax.ContextMsg != "" && syntax.ContextMark.Line != syntax.Mark.Line {
		return fmt.Errorf("%w, %s that starts on line %d", err, syntax.ContextMsg, syntax.ContextMark.Line)
	}
	return err
}
