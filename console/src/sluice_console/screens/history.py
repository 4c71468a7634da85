"""The history screen."""

from fastapi import APIRouter

router = APIRouter()
