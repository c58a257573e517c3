//go:build !linux

package filecopy

import (
	"errors"
	"os"
)

func createUnnamed(*os.Root, string) (_ *os.File, ok bool) { return nil, false }

func linkUnnamed(*os.File, *os.Root, string) error { return errors.ErrUnsupported }
