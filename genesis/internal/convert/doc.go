// Package convert takes a database server's data to another major version, inside the server's own container.
//
// It cannot rely on the controller, whose database may be the one that is down. Nor can it run during a deploy, which has a deadline
// and is rolled back to an image that cannot read converted data. The module is therefore first deployed on a transition image, which
// has both versions and runs the one that matches the data; see [Plan.PushImage]. A request then restarts the container, which converts
// before it starts the server.
//
// # Files
//
// These are in the data directory, which is a mount point and so cannot be renamed as a whole.
//
//	.upgrade/status.json       the last request and its [Step]
//	.upgrade/new               the converted copy, until it is moved into place
//	.upgrade/15                the data of version 15, as it was when that server stopped
//	.upgrade/17-reverted-ID    the data that a revert has replaced
//
// # Interruptions
//
// A start that finds the step [Preparing] deletes the copy and serves the original. A start that finds a later step finishes it. While
// entries are being moved, the version file names no version, so every other image refuses the directory.
package convert
