"""The review screen."""

from fastapi import APIRouter

router = APIRouter()
