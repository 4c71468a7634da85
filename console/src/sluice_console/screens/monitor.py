"""The monitor screen."""

from fastapi import APIRouter

router = APIRouter()
