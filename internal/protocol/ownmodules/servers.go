package ownmodules

import (
	"go/version"
	"strings"
)

// Servers lists the modules that run one of the release's server images, in the order in which they are upgraded.
var Servers = serverImage.Modules()

// InstalledTag is the tag of the image that one of the [Servers] is built on.
const InstalledTag = "installed"

// ServerImage returns the name of an image for one of the [Servers].
func ServerImage(module, tag string) string {
	if module == "broker" {
		module = "rabbitmq"
	}
	return "local.mesh/" + module + ":" + tag
}

// Series returns the version in the tag of a server's image, such as 3.10 for local.mesh/rabbitmq:3.10-management.
func Series(image string) string {
	series, _, _ := strings.Cut(image[strings.LastIndex(image, ":")+1:], "-")
	return series
}

// IsEarlierSeries reports whether two images have a [Series], and the first has the lower one.
func IsEarlierSeries(image, other string) bool {
	a, b := "go"+Series(image), "go"+Series(other)
	return version.IsValid(a) && version.Compare(a, b) < 0
}
