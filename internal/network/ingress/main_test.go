package ingress

import (
	"os"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Wrap(m).Run()) }
