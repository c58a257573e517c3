package reconcile

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/loadedplugins"
)

// CheckPlugins returns the error with which [New] would refuse to register the plugins. It needs no database.
func CheckPlugins(plugins []extension.Extension) error {
	_, err := newUnconfiguredExtensionHost(plugins...)
	return err
}

func (c Config) loadedPlugins() loadedplugins.Controller {
	return loadedplugins.Controller{Version: c.Version, Plugins: c.Plugins, Sources: c.PluginSources, Weights: c.Scheduler.Weights}
}

// overrideWeights applies [File.PlacingWeights].
func (s *Scheduler) overrideWeights(list string) error {
	for pair := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		id, number, _ := strings.Cut(pair, "=")
		weight, err := strconv.ParseFloat(number, 64)
		if err != nil || id == "" || math.IsNaN(weight) || math.IsInf(weight, 0) {
			return fmt.Errorf("configuration: placingWeights: %q must be SCORER=NUMBER, such as image-cached=2", pair)
		}
		if s.Weights == nil {
			s.Weights = map[string]float64{}
		}
		s.Weights[id] = weight
	}
	return nil
}
