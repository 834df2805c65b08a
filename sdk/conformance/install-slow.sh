#!/usr/bin/env bash
# Usage: install-slow.sh pip|npm|pyinstaller [GIT-URL]
# Installs an SDK from git, or freezes a program with PyInstaller, in the current directory. It creates ./example.
# installs_test.go runs it, and sets TOOLS_PATH to the PATH that pip and npm get, and VENDOR_KEY.
set -euo pipefail
sdk=$(cd "$(dirname "$0")/.." && pwd)

for example in python/example.py node/example.mjs; do
  sed "s|YOUR_PUBLIC_KEY|$VENDOR_KEY|" "$sdk/$example" >"${example#*/}"
done

case $1 in
pip)
  python3 -m venv venv
  PATH=$TOOLS_PATH venv/bin/pip install --no-cache-dir "git+$2#subdirectory=sdk/python"
  printf '#!/bin/sh\nexec venv/bin/python example.py\n' >example
  ;;
npm)
  echo '{}' >package.json
  PATH=$TOOLS_PATH npm install --no-audit --no-fund "git+$2"
  printf '#!/bin/sh\nexec node example.mjs\n' >example
  ;;
pyinstaller)
  python3 -m venv venv
  venv/bin/pip install --requirement "$sdk/python/requirements-pyinstaller.txt"
  venv/bin/pip install --no-index --find-links "$sdk/../bin/clients" seatkeeper
  venv/bin/pyinstaller --onefile --distpath . example.py
  rm -r venv
  ;;
esac
chmod +x example
