// Package layer finds the data among the files that a container has written outside its mounts, and copies such files between
// containers and volumes.
//
// Names decide only which files count as data ([Survey.FindData]). The others are saved too ([Selection]). A generated key
// ([Survey.FindKeys]) travels like undecided data, but stops neither a deploy nor the container that it is copied from.
//
// # Kept paths
//
// The volume of a kept directory holds the files that containers have written there. If the image has no files in that
// directory, the volume is mounted on it. Otherwise it would cover code, so the files are carried: the host copies them out of
// each container that it stops, and into the next. A single file is always carried, because a mounted one cannot be replaced
// by a rename. The choice is made for each new container, and the volume looks the same either way.
//
// A carried SQLite database stays in the volume, and the container gets a link to it. SQLite resolves the link, so its journals
// are in the volume too. If the application replaces the link with a file, that file is carried.
//
// A worker mounts a volume that its owner mounts. Of a carried one it gets only links, because its copies would overwrite the
// owner's. A single file that workers share is therefore linked like a database, in the owner too. Workers can only read it.
//
// A start-up may edit a file of the image, such as a page that gets an address. [Volume.Store] records that, and
// [Volume.Compare] lets a new image's version win. Without a record, the volume's version wins.
//
// Containers can write to these volumes, so every access goes through an [os.Root].
package layer
