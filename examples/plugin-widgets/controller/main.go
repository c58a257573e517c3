// Command controller is mesh-controller built with the widgets plugin.
package main

import (
	widgets "example.org/plugin-widgets"

	"github.com/mesh-control/mesh/controller"
)

func main() { controller.Main(widgets.Plugin()) }
