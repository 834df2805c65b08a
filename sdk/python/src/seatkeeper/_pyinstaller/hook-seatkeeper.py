"""Adds the native library and its third-party license texts to a PyInstaller build."""

from PyInstaller.utils.hooks import collect_data_files, collect_dynamic_libs

binaries: list[tuple[str, str]] = collect_dynamic_libs("seatkeeper")
datas: list[tuple[str, str]] = collect_data_files("seatkeeper", includes=["THIRD-PARTY.txt"])
