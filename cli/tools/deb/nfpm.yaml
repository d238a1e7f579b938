# The Debian package. build.ts collects its files in ./usr, beside a copy of this folder, and sets the variables.
name: denamo
arch: ${DEB_ARCHITECTURE}
version: ${DEB_VERSION}
section: database
priority: optional
maintainer: ${DEB_MAINTAINER}
description: |-
  replicated key-value store in the style of Dynamo
  denamo keeps accepting writes when machines fail. It serves its own client,
  Redis clients and HTTP. This package has the server, the command line, the
  systemd units and the nightly backup.
depends:
  - libc6 (>= 2.27)
  - libgcc-s1
  - passwd
  - coreutils (>= 8.31) # env --block-signal
  - mount (>= 2.37) # nosymfollow
recommends:
  - restic (>= 0.14)
contents:
  - { src: usr, dst: /usr, type: tree }
scripts:
  postinstall: postinst
  preremove: prerm
  postremove: postrm
