// Package backup writes a mesh's state to a single file, and loads it during a restore.
//
// The file (see [archive]) contains a database snapshot, the first node's keys and identity ([Installation]),
// and the control plane's artifacts. It never contains module data. Other modules' images are optional.
// Without them, those modules are rebuilt from source after a restore; the backup's summary lists which.
//
// The controller encrypts the file to the public recovery key and streams it to the client, without writing
// it to disk. An interrupted download is detected as truncated.
//
// The database is stored as rows, with the list of applied migrations. A restore applies exactly those
// migrations, loads the rows, and then applies any newer migrations. So the release that wrote a backup, or
// any later one, can restore it. The backup also includes the SQL of plugin migrations, because the installer
// that restores it is built without plugins.
//
// A restore starts a new [Epoch]. A host accepts a declaration from the new epoch even if it has already seen
// a higher generation. From then on, it rejects declarations from the old control plane.
//
// See docs/design/installer.md.
package backup
