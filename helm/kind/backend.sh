# shellcheck shell=sh
# Validates BACKEND, and sets the caller's arguments to the Helm options that select it.
case ${BACKEND:=SeldonV2} in
    SeldonV2) set -- ;;
    Kubernetes) set -- --set global.backend=Kubernetes ;;
    *)
        echo "$0: BACKEND is '$BACKEND'; set it to SeldonV2 or Kubernetes" >&2
        exit 1
        ;;
esac
