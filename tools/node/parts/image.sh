# shellcheck shell=bash
# Builds images without a registry, from a static binary, from Debian packages or from a Dockerfile.

IMAGE_PACKAGES=(buildah mmdebstrap skopeo)

scratch_images() { # the images that every node needs
  scratch_image "$PAUSE_IMAGE" "$BIN/pause"
  scratch_image "$DNS_IMAGE" "$BIN/coredns"
  scratch_image "$STORAGE_IMAGE" "$BIN/local-path-provisioner"
  scratch_image "$BUSYBOX_IMAGE" /bin/busybox
}

scratch_image() { # scratch_image REFERENCE BINARY: load it into the node unless it is up to date
  local digest folder
  digest=$(sha256sum <"$2" | cut -c1-64)
  [ "$(cat "$STATE/loaded/${1//[:\/]/-}" 2>/dev/null)" = "$digest" ] &&
    containers images ls -q | grep -xF "$1" >/dev/null && return
  folder=$(new_folder)
  scratch_layer "$2" "$folder/layer"
  scratch_archive "$1" "$(basename "$2")" "$folder"
  containers images import "$folder/image.tar" >/dev/null
  mkdir -p "$STATE/loaded"
  echo "$digest" >"$STATE/loaded/${1//[:\/]/-}"
}

scratch_layer() { # scratch_layer BINARY FOLDER: write the layer's files; busybox gets a link per applet
  mkdir -p "$2/bin" "$2/tmp"
  chmod 1777 "$2/tmp"
  cp "$1" "$2/$(basename "$1")"
  [ "$(basename "$1")" = busybox ] || return 0
  local applet
  for applet in $("$1" --list); do
    ln -s /busybox "$2/bin/$applet"
  done
}

scratch_archive() { # scratch_archive REFERENCE PROGRAM FOLDER: pack FOLDER/layer as FOLDER/image.tar
  local layer image=$3/archive
  mkdir "$image"
  tar -C "$3/layer" --owner 0 --group 0 --numeric-owner -cf "$image/layer.tar" .
  layer=$(sha256sum <"$image/layer.tar" | cut -c1-64)
  cat >"$image/config.json" <<JSON
{"architecture": "$(go_architecture)", "os": "linux", "config": {"Entrypoint": ["/$2"], "WorkingDir": "/"},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$layer"]}}
JSON
  cat >"$image/manifest.json" <<JSON
[{"Config": "config.json", "RepoTags": ["$1"], "Layers": ["layer.tar"]}]
JSON
  tar -C "$image" -cf "$3/image.tar" .
}

go_architecture() {
  dpkg --print-architecture # Debian and Go agree on the names amd64 and arm64
}

build_store() { # build_store ARGUMENT...: run buildah with a separate image store
  buildah --root "$IMAGES" --runroot "$RUN/buildah" "$@"
}

base_image() { # build the Dockerfiles' $BASE_IMAGE from Debian packages, unless it is up to date
  local recipe built
  need_packages "${IMAGE_PACKAGES[@]}"
  recipe=$(declare -f install_debian imitate_official_image | sha256sum | cut -c1-64)
  built=$(build_store inspect --type image --format '{{.OCIv1.Config.Labels.recipe}}' "$BASE_IMAGE" 2>/dev/null) || true
  [ "$built" = "$recipe" ] || make_base_image "$recipe"
  to_node "$BASE_IMAGE"
}

make_base_image() { # make_base_image RECIPE
  local root container
  root=$(new_folder)/root
  mkdir -p "$LOG"
  say "building $BASE_IMAGE"
  install_debian "$root" >"$LOG/base.log" 2>&1 || fail "mmdebstrap failed: see $LOG/base.log"
  imitate_official_image "$root"
  container=$(build_store from scratch)
  build_store add -q "$container" "$root" / >/dev/null
  build_store config --cmd python3 --label "recipe=$1" "$container"
  build_store commit -q "$container" "$BASE_IMAGE" >/dev/null
  build_store rm "$container" >/dev/null
}

install_debian() { # install_debian ROOT: from this machine's apt sources, without documentation
  local sources=/etc/apt/sources.list.d/debian.sources
  [ -f "$sources" ] || sources=
  # without the hook, apt merges /usr with a package that needs all of Perl
  mmdebstrap --variant=minbase --include=ca-certificates,netbase,python3-pip,tzdata \
    --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr \
    --dpkgopt={force-unsafe-io,'path-exclude=/usr/share/'{doc,info,locale,man}'/*'} \
    bookworm "$1" ${sources:+"$sources"}
}

imitate_official_image() { # imitate_official_image ROOT: remove what only Debian's Python has
  find "$1/usr" -name __pycache__ -prune -exec rm -r {} +
  sed '1s#/usr/bin/#/usr/local/bin/#' "$1/usr/bin/pip" | install /dev/stdin "$1/usr/local/bin/pip"
  ln -s /usr/bin/python3.11 "$1/usr/local/bin/python3"
  ln -s python3 "$1/usr/local/bin/python"
  rm "$1"/usr/bin/{python3,pip*,py3*,pdb3*,pydoc3*,pygettext3*} "$1/etc/mime.types" \
    "$1/usr/lib/python3.11/EXTERNALLY-MANAGED"
}

build_image() { # build_image FOLDER REFERENCE [ARGUMENT...]: build FOLDER's Dockerfile on the host network
  local folder=$1 reference=$2
  shift 2
  need_packages "${IMAGE_PACKAGES[@]}"
  # build steps trust the same CAs as this machine
  build_store build -q --isolation chroot --network host --layers \
    --volume /etc/ssl/certs:/etc/ssl/certs:ro -t "$reference" "$@" "$folder"
  to_node "$reference"
}

to_node() { # to_node REFERENCE: load it into the node, if that is up
  if runs containerd; then
    load_built_image "$1"
  else
    say "$1 was not loaded because the node is down; run this again after 'node up'"
  fi
}

load_built_image() { # load_built_image REFERENCE: copy the layers that containerd lacks from buildah
  local id name folder
  id=$(build_store images -q --no-trunc "$1")
  name=$(qualify "$1")
  [[ $(read_manifest "$name") != *"$id"* ]] || return 0
  folder=$(new_folder)
  create_placeholders "$1" "$folder"
  # unlike buildah 1.28, skopeo can export layers uncompressed, which keeps their digests
  skopeo copy --quiet --dest-oci-accept-uncompressed-layers \
    "containers-storage:[overlay@$IMAGES+$RUN/buildah]@${id#sha256:}" "oci:$folder:$name"
  tar -C "$folder" --exclude-from "$folder/placeholders" -c oci-layout index.json blobs |
    containers images import -
}

qualify() { # qualify REFERENCE: print the full name, under which the kubelet looks for the image
  case $1 in
    localhost/* | *[.:]*/*) echo "$1" ;;
    */*) echo "docker.io/$1" ;;
    *) echo "docker.io/library/$1" ;;
  esac
}

name_by_digest() { # name_by_digest REFERENCE: a pull would add this name, but an import does not
  local name digest
  name=$(qualify "$1")
  digest=$(containers images ls "name==$name" | awk 'NR == 2 {print $3}')
  [ -n "$digest" ] || fail "$1 is not loaded: build or load it first"
  containers images tag --force "$name" "${name%:*}@$digest"
}

read_manifest() { # read_manifest NAME: print the manifest of containerd's image, if it has one
  local digest
  digest=$(containers images ls "name==$1" | awk 'NR == 2 {print $3}')
  [ -z "$digest" ] || containers content get "$digest"
}

create_placeholders() { # create_placeholders REFERENCE FOLDER: skopeo skips a layer whose file exists
  local present digest size
  # deleting a lease runs the garbage collector now, so that no listed layer disappears later
  containers leases delete --sync "$(containers leases create)" >/dev/null
  present=$(containers content ls -q)
  mkdir -p "$2/blobs/sha256"
  while read -r digest size; do
    [[ $present == *"$digest"* ]] || continue
    truncate --size "$size" "$2/blobs/sha256/$digest"
    echo "$digest"
  done < <(list_built_layers "$1") >"$2/placeholders"
}

list_built_layers() { # list_built_layers REFERENCE: print the digest and size of each uncompressed layer
  build_store inspect --type image --format '{{.Manifest}}' "$1" |
    tr '{' '\n' | sed -nE 's/.*\.tar","digest":"sha256:([0-9a-f]+)","size":([0-9]+).*/\1 \2/p'
}

load_images() { # load_images ARCHIVE...: OCI or docker archives
  runs containerd || fail "the node is down: run 'node up' first"
  local archive
  for archive in "$@"; do
    containers images import "$archive"
  done
}
